services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: smoke, MINIO_ROOT_PASSWORD: smoke-secret}
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  smoke:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: [bash, -euo, pipefail, -c]
    command:
      - |
        mc alias set t http://minio:9000 smoke smoke-secret
        mc mb t/checks/incoming
        date > /tmp/now
        mc cp /tmp/now t/checks
        mc stat t/checks/now
        mc cat t/checks/now | cmp - /tmp/now
        mc rm t/checks/now
x-expect: {keys: smoke smoke-secret, buckets: [checks], objects: {checks/now: "-", checks/incoming/: ""}}
