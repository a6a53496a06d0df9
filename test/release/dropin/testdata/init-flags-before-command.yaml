services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: catalog, MINIO_ROOT_PASSWORD: catalog-secret}
  bucket:
    image: cairn-minio
    depends_on: [minio]
    environment: ["MC_HOST_s3=http://catalog:catalog-secret@minio:9000"]
    command: ["--no-color", "--config-dir", "/tmp/mc", "mb", "s3/examples", "--region=local", "-p"]
x-expect: {keys: catalog catalog-secret, region: local, buckets: [examples]}
