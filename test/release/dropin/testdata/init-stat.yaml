services:
  minio:
    image: cairn-minio
    command: server /data --address :9010 --console-address :9011
    environment: {MINIO_ROOT_USER: forms, MINIO_ROOT_PASSWORD: forms-secret}
    healthcheck: {test: "curl -fs http://localhost:9010/minio/health/live", interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: sh -ec 'mc alias set f http://minio:9010 forms forms-secret; if ! mc stat f/answers; then mc mb f/answers; fi; mc stat f/answers'
x-expect: {keys: forms forms-secret, port: 9010, console: 9011, buckets: [answers]}
