services:
  s3:
    image: cairn-minio
    command: server --console-address :9090 /data
    restart: unless-stopped
    ports: ["9000:9000", "9090:9090"]
    environment:
      - MINIO_ROOT_USER=admin
      - MINIO_ROOT_PASSWORD=password
x-expect: {server: s3, keys: admin password, console: 9090}
