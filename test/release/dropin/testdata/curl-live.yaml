services:
  minio:
    image: cairn-minio
    command: minio server /minio_data --console-address ":9001"
    environment: {MINIO_ACCESS_KEY: minioadmin, MINIO_SECRET_KEY: minioadmin}
    volumes: ["${DROPIN_VOLUMES:-.}/volumes/minio:/minio_data"]
    healthcheck:
      test: ["CMD", "curl", "-f", "http://localhost:9000/minio/health/live"]
      interval: 2s
      timeout: 20s
      retries: 30
x-expect: {keys: minioadmin minioadmin}
