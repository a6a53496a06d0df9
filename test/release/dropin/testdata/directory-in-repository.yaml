services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    volumes: ["./dev/s3:/data"]
x-files: {dev/s3/media/.gitkeep: "", dev/s3/exports/: "", dev/s3/notes/todo.txt: "not an object", dev/s3/Not_A_Bucket/: ""}
x-expect: {keys: minioadmin minioadmin, buckets: [media, exports], logs: [directories=/data/notes]}
