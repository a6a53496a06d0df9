services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: panel, MINIO_ROOT_PASSWORD: panel-secret}
    healthcheck: {test: "curl -fsSLm5 http://localhost:9001 >/dev/null", interval: 2s, retries: 30}
x-expect: {keys: panel panel-secret}
