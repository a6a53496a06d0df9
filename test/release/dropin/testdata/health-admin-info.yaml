services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: lake, MINIO_ROOT_PASSWORD: lake-secret}
    healthcheck:
      test: [CMD-SHELL, "mc alias set h http://localhost:9000 lake lake-secret >/dev/null && mc admin info h --json | grep -q online"]
      interval: 2s
      retries: 30
x-expect: {keys: lake lake-secret}
