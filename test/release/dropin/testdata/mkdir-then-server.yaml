services:
  minio:
    image: cairn-minio
    entrypoint: sh
    command: -c 'mkdir -p /data/traces && minio server --address ":9000" --console-address ":9001" /data'
    environment: {MINIO_ROOT_USER: tracing, MINIO_ROOT_PASSWORD: tracing-secret}
    volumes: [traces:/data]
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
volumes: {traces: }
x-expect: {keys: tracing tracing-secret, region: auto, buckets: [traces]}
