services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: "", MINIO_ROOT_PASSWORD: "", MINIO_DOMAIN: "", MINIO_SERVER_URL: ""}
x-expect: {keys: minioadmin minioadmin}
