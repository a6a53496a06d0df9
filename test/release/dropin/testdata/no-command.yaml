services:
  minio:
    image: cairn-minio
    environment: {MINIO_ROOT_USER: workflow, MINIO_ROOT_PASSWORD: workflow-secret}
    healthcheck:
      test: curl -f http://localhost:9000/minio/health/live
      interval: 2s
      retries: 30
x-expect: {keys: workflow workflow-secret}
