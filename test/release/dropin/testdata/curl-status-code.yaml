services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: status, MINIO_ROOT_PASSWORD: status-secret}
    healthcheck:
      test: ["CMD-SHELL", "[ $$(curl -s -o /dev/null -w '%{http_code}' http://localhost:9000/minio/health/cluster) = 200 ]"]
      interval: 2s
      retries: 30
x-expect: {keys: status status-secret}
