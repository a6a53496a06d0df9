services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: [MINIO_ROOT_USER=social, MINIO_ROOT_PASSWORD=social-secret]
    volumes: ["./minio:/data"]
  setup:
    image: cairn-minio
    links: ["minio:s3"]
    entrypoint: /bin/sh
    command: -c "sleep 2; mc alias set store http://s3:9000/ social social-secret; mc mb store/posts || true; mc mb store/posts || true; mc anonymous set public store/posts"
x-expect: {keys: social social-secret, buckets: [posts], download: [posts], upload: [posts]}
