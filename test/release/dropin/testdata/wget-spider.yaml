services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: recipes, MINIO_ROOT_PASSWORD: recipes-secret}
    healthcheck:
      test: wget --no-verbose --tries=1 --spider http://localhost:9000/minio/health/live || exit 1
      interval: 2s
      retries: 30
x-expect: {keys: recipes recipes-secret}
