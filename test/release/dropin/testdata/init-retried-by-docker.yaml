services:
  minio:
    image: cairn-minio
    entrypoint: sh -c "sleep 3; exec minio server /data --console-address :9001"
    environment: {MINIO_ROOT_USER: slow, MINIO_ROOT_PASSWORD: slow-secret}
  init:
    image: cairn-minio
    restart: on-failure
    user: "65534"
    entrypoint: sh -c "mc alias set s http://minio:9000 slow slow-secret && mc ready s && mc mb -p s/late"
x-expect: {keys: slow slow-secret, buckets: [late]}
