services:
  minio:
    image: cairn-minio
    command: server /storage --address :3200 --console-address :3201
    environment: {MINIO_ROOT_USER: albums, MINIO_ROOT_PASSWORD: albums-secret}
  provision:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: >
      sh -c "while ! nc -z minio 3200; do sleep 0.5; done;
      mc alias set h0 http://minio:3200 albums albums-secret;
      cd /data; mc mb -p h0/hot h0/warm h0/cold"
x-expect: {keys: albums albums-secret, port: 3200, console: 3201, region: eu-central-2, buckets: [hot, warm, cold]}
