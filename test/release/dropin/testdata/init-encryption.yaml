services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment:
      MINIO_ROOT_USER: payroll
      MINIO_ROOT_PASSWORD: payroll-secret
      MINIO_KMS_SECRET_KEY: dev-key:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: sh -ec "mc alias set p http://minio:9000 payroll payroll-secret; mc mb p/slips; mc encrypt set sse-s3 p/slips; mc encrypt info p/slips | grep sse-s3"
x-expect: {keys: payroll payroll-secret, buckets: [slips], logs: [MINIO_KMS_SECRET_KEY]}
