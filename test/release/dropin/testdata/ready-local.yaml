services:
  minio:
    image: cairn-minio
    command: server /data --console-address ":9001"
    environment: {MINIO_ROOT_USER: survey, MINIO_ROOT_PASSWORD: survey-secret}
    volumes: [minio:/data]
    healthcheck:
      test: ["CMD", "mc", "ready", "local"]
      interval: 1s
      timeout: 5s
      retries: 60
      start_period: 1s
volumes: {minio: }
x-expect: {keys: survey survey-secret}
