services:
  minio:
    image: cairn-minio
    command: server /data --console-address ":9001"
    ports: ["9000:9000", "9001:9001"]
    environment:
      MINIO_ROOT_USER: quickstart
      MINIO_ROOT_PASSWORD: quickstart-secret
    volumes: [minio_data:/data]
volumes: {minio_data: }
x-expect: {keys: quickstart quickstart-secret}
