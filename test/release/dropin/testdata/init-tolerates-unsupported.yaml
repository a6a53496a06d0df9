services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: tolerant, MINIO_ROOT_PASSWORD: tolerant-secret}
  init:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: >
      sh -ec "mc alias set t http://minio:9000 tolerant tolerant-secret; mc mb t/attachments;
      mc admin config set t api cors_allow_origin='*' || echo skipped; mc ls t"
x-expect: {keys: tolerant tolerant-secret, buckets: [attachments], origins: {"http://localhost:8080": true}}
