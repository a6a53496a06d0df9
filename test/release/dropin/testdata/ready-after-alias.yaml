services:
  minio:
    image: cairn-minio
    command: server /data --address :9002 --console-address :9003
    environment: {MINIO_ROOT_USER: planner, MINIO_ROOT_PASSWORD: planner-secret}
    healthcheck:
      test: mc alias set self http://127.0.0.1:9002 "$$MINIO_ROOT_USER" "$$MINIO_ROOT_PASSWORD" && mc ready self
      interval: 2s
      retries: 30
x-expect: {keys: planner planner-secret, port: 9002, console: 9003}
