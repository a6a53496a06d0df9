services:
  minio:
    image: cairn-minio
    command: server /data --address :8333 --console-address :8334
    environment: {MINIO_ROOT_USER: search, MINIO_ROOT_PASSWORD: search-secret}
    healthcheck:
      test: [CMD, /usr/bin/curl, --silent, --show-error, --fail, --max-time, "3", "http://minio:8333/minio/health/ready"]
      interval: 2s
      retries: 30
x-expect: {keys: search search-secret, port: 8333, console: 8334}
