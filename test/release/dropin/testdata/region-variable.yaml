services:
  minio:
    image: cairn-minio
    command: server data --console-address :9001
    environment: {MINIO_REGION_NAME: eu-central-2, MINIO_ROOT_USER: photos, MINIO_ROOT_PASSWORD: photos-secret}
x-expect: {keys: photos photos-secret, region: eu-central-2}
