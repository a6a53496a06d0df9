services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: auditor, MINIO_ROOT_PASSWORD: auditor-secret}
    healthcheck: {test: "curl -f http://localhost:9000/minio/health/live", interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      sh -ec "mc alias set a http://minio:9000 auditor auditor-secret; mc mb --ignore-existing --with-lock a/audit-log;
      mc retention set --default GOVERNANCE 90d a/audit-log; mc retention info --default a/audit-log"
x-expect: {keys: auditor auditor-secret, buckets: [audit-log], versioned: [audit-log], retention: {audit-log: GOVERNANCE}}
