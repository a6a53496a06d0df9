services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment:
      - MINIO_ACCESS_KEY=before
      - MINIO_SECRET_KEY=before-the-rename
      - MINIO_ROOT_USER=after
      - MINIO_ROOT_PASSWORD=after-the-rename
x-expect: {keys: after after-the-rename}
