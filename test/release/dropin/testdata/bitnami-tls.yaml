services:
  minio:
    image: cairn-minio
    environment: {MINIO_SCHEME: https, MINIO_ACCESS_KEY: mailer, MINIO_SECRET_KEY: mailer-secret, MINIO_DEFAULT_BUCKETS: mail}
    volumes: ["./certs:/certs:ro", "./state:/bitnami"]
    healthcheck: {test: "curl -kfs https://localhost:9000/minio/health/live", interval: 2s, retries: 30}
x-expect: {keys: mailer mailer-secret, tls: true, buckets: [mail]}
