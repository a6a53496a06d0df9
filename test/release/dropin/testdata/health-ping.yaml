services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: pinger, MINIO_ROOT_PASSWORD: pinger-secret}
    healthcheck: {test: [CMD, mc, ping, local, --count, "1"], interval: 2s, retries: 30}
x-expect: {keys: pinger pinger-secret}
