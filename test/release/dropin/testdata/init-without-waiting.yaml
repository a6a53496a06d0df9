services:
  minio:
    image: cairn-minio
    command: server /data
  mc:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: sh -c "mc alias set s3 http://minio:9000 minioadmin minioadmin && mc mb s3/test-bucket"
x-expect: {keys: minioadmin minioadmin, buckets: [test-bucket]}
