services:
  minio:
    image: cairn-minio
    entrypoint:
      - sh
      - -euc
      - |
        mkdir -p /data/log-chunks
        mkdir -p /data/log-rules
        exec minio server /data
    environment: [MINIO_ACCESS_KEY=logs, MINIO_SECRET_KEY=logs-secret, MINIO_PROMETHEUS_AUTH_TYPE=public]
    volumes: ["./.data/minio:/data"]
    healthcheck: {test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"], interval: 2s, retries: 30}
x-expect: {keys: logs logs-secret, buckets: [log-chunks, log-rules]}
