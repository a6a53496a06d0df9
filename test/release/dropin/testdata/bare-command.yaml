services:
  minio:
    image: cairn-minio
    command: server /data
x-expect: {keys: minioadmin minioadmin}
