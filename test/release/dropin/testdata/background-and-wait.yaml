services:
  minio:
    image: cairn-minio
    entrypoint: >
      /bin/sh -c "
      minio server /data --console-address ':9001' &
      until mc alias set me http://localhost:9000 $$MINIO_ROOT_USER $$MINIO_ROOT_PASSWORD; do sleep 1; done;
      mc mb me/uploads --ignore-existing;
      wait"
    environment: {MINIO_ROOT_USER: issues, MINIO_ROOT_PASSWORD: issues-secret}
x-expect: {keys: issues issues-secret, region: none, wrapped: true, buckets: [uploads]}
