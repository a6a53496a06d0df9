services:
  blobstore:
    image: cairn-minio
    command: server --console-address :8900 /etc/minio/data
    environment: {MINIO_ROOT_USER: sail, MINIO_ROOT_PASSWORD: password}
    volumes: ["./data:/etc/minio/data"]
    healthcheck: {test: [CMD-SHELL, "/usr/bin/mc ready local --quiet || exit 1"], interval: 2s, retries: 30}
x-expect: {server: blobstore, keys: sail password, console: 8900}
