services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment:
      MINIO_ROOT_USER: resume
      MINIO_ROOT_PASSWORD: resume-secret
      MINIO_API_CORS_ALLOW_ORIGIN: https://app.example.com,http://localhost:5173
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      sh -ec "mc alias set r http://minio:9000 resume resume-secret;
      mc mb r/users; mc anonymous set download r/users/avatars; mc anonymous set download r/users/previews/"
x-expect:
  keys: resume resume-secret
  buckets: [users]
  download: [users/avatars, users/previews]
  origins: {"http://localhost:5173": true, "https://other.example.com": false}
