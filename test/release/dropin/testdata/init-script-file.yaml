x-keys: &keys
  MINIO_ROOT_USER: helpdesk
  MINIO_ROOT_PASSWORD: helpdesk-secret
services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: *keys
    healthcheck: {test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    environment: {<<: *keys, BUCKETS: tickets avatars tickets}
    volumes: ["./scripts:/scripts:ro"]
    entrypoint: [/bin/sh, /scripts/buckets.sh]
x-files:
  scripts/buckets.sh: |
    set -eu
    mc alias set app http://minio:9000 "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"
    for bucket in $BUCKETS; do
      if mc ls "app/$bucket" >/dev/null 2>&1; then
        echo "$bucket exists"
      else
        mc mb "app/$bucket"
      fi
    done
x-expect: {keys: helpdesk helpdesk-secret, buckets: [tickets, avatars]}
