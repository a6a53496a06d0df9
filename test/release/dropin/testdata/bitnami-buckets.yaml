services:
  minio:
    image: cairn-minio
    ports: ["9000:9000", "9001:9001"]
    environment:
      - MINIO_ROOT_USER=forum
      - MINIO_ROOT_PASSWORD=forum-secret
      - MINIO_DEFAULT_BUCKETS=avatars:download,backups,scratch:public
    volumes: [minio:/bitnami/minio/data]
volumes: {minio: }
x-expect:
  keys: forum forum-secret
  buckets: [avatars, backups, scratch]
  download: [avatars, scratch]
  upload: [scratch]
  logs: [data=/bitnami/minio/data/]
