services:
  minio:
    image: cairn-minio
    command: server /minio_data --console-address :9001
    env_file: .env
    volumes: ["./volumes/minio:/minio_data"]
x-files:
  .env: |
    DATABASE_NAME=shop
    MINIO_ROOT_USER=shop@example.com
    MINIO_ROOT_PASSWORD=p4ss&word<1>!
x-expect: {keys: "shop@example.com p4ss&word<1>!"}
