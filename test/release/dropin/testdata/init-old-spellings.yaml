version: "3"
services:
  minio:
    image: cairn-minio
    command: server /data
    environment: {MINIO_ACCESS_KEY: oldschool, MINIO_SECRET_KEY: oldschool-secret}
  mc:
    image: cairn-minio
    depends_on: [minio]
    entrypoint: >
      /bin/sh -c "
      /usr/bin/mc config host rm local;
      /usr/bin/mc config host add --quiet --api s3v4 local http://minio:9000 oldschool oldschool-secret;
      /usr/bin/mc rb --force local/static/;
      /usr/bin/mc mb --quiet local/static/;
      /usr/bin/mc policy set download local/static;
      "
x-expect: {keys: oldschool oldschool-secret, buckets: [static], download: [static]}
