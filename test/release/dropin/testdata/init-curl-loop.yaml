services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: backend, MINIO_ROOT_PASSWORD: backend-secret}
  init:
    image: cairn-minio
    entrypoint: [sh, -c]
    command:
      - |
        for i in $$(seq 1 60); do curl -sf http://minio:9000/minio/health/live && break; sleep 1; done
        mc alias set b http://minio:9000 backend backend-secret && mc mb b/files--table-s3
x-expect: {keys: backend backend-secret, buckets: [files--table-s3]}
