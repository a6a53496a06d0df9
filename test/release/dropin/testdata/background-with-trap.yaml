services:
  minio:
    image: cairn-minio
    entrypoint: /start.sh
    volumes: ["./start.sh:/start.sh:ro"]
    environment: {MINIO_ROOT_USER: gallery, MINIO_ROOT_PASSWORD: gallery-secret}
    healthcheck: {test: [CMD, test, -f, /tmp/prepared], interval: 1s, retries: 60}
x-files:
  start.sh: |
    #!/usr/bin/env bash
    set -euo pipefail
    minio server /data --console-address :9001 &
    pid=$!
    trap 'kill -TERM $pid; wait $pid; exit' TERM
    until curl -sf http://localhost:9000/minio/health/live; do sleep 0.5; done
    mc alias set local http://localhost:9000 "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"
    mc mb local/pictures
    mc anonymous set download local/pictures
    touch /tmp/prepared
    wait $pid
x-expect: {keys: gallery gallery-secret, buckets: [pictures], download: [pictures]}
