services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: builds, MINIO_ROOT_PASSWORD: builds-secret}
  init:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: >
      sh -ec "mc alias set b http://minio:9000 builds builds-secret; mc mb b/cache b/logs;
      mc ilm rule add --expire-days 7 b/cache; mc ilm add b/logs --expiry-days 30 --prefix debug/"
x-expect: {keys: builds builds-secret, buckets: [cache, logs], expire: {cache: 7, logs: 30}}
