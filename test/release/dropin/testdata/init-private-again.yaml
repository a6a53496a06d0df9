services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: clinic, MINIO_ROOT_PASSWORD: clinic-secret, MINIO_API_CORS_ALLOW_ORIGIN: "*"}
  init:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: >
      sh -ec "mc alias set c http://minio:9000 clinic clinic-secret --api S3v4 --path on; mc mb c/records c/letters;
      mc anonymous set public c/records; mc anonymous set none c/records; mc anonymous set private c/letters;
      mc anonymous get c/records | grep private"
x-expect: {keys: clinic clinic-secret, buckets: [records, letters], origins: {"https://anywhere.example.org": true}}
