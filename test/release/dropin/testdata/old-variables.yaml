version: "2.4"
services:
  minio:
    image: cairn-minio
    command: server /export
    environment:
      MINIO_ACCESS_KEY: legacy_access
      MINIO_SECRET_KEY: legacy_secret
x-expect: {keys: legacy_access legacy_secret}
