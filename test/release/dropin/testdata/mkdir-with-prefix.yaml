services:
  minio:
    image: cairn-minio
    entrypoint: ""
    command: sh -c "mkdir -p /data/wal/archive && export MINIO_ROOT_USER=postgres MINIO_ROOT_PASSWORD=only-in-the-shell && minio server /data"
x-expect: {keys: postgres only-in-the-shell, buckets: [wal]}
