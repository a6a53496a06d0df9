services:
  source:
    image: cairn-minio
    environment: {MINIO_DEFAULT_BUCKETS: originals}
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: copy, MINIO_ROOT_PASSWORD: copy-secret}
  sync:
    image: cairn-minio
    depends_on: [source, minio]
    environment:
      MC_HOST_from: http://minioadmin:minioadmin@source:9000
      MC_HOST_to: http://copy:copy-secret@minio:9000
    entrypoint: sh -ec "echo one | mc pipe from/originals/a/1; mc mb to/copies; mc mirror from/originals to/copies/nightly"
x-expect: {keys: copy copy-secret, stay: [source], buckets: [copies], objects: {copies/nightly/a/1: one}}
