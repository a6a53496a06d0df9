services:
  minio:
    image: cairn-minio
    command: server --address :9001 /data
    environment: {MINIO_ACCESS_KEY: ci-runner, MINIO_SECRET_KEY: ci-runner-cache}
x-expect: {keys: ci-runner ci-runner-cache, port: 9001, console: -1}
