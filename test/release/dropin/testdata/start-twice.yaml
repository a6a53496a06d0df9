services:
  minio:
    image: cairn-minio
    entrypoint: [sh, -ec]
    command:
      - |
        minio server /data --address 127.0.0.1:9500 &
        mc alias set setup http://127.0.0.1:9500 registry registry-secret
        mc mb setup/layers
        echo v2 | mc pipe setup/layers/version
        kill $$!
        wait $$!
        exec minio server /data --console-address :9001
    environment: {MINIO_ROOT_USER: registry, MINIO_ROOT_PASSWORD: registry-secret}
x-expect: {keys: registry registry-secret, buckets: [layers], objects: {layers/version: v2}}
