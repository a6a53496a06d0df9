version: "2"
services:
  s3:
    image: cairn-minio
    command: server /export
    environment: {MINIO_ACCESS_KEY: ancient, MINIO_SECRET_KEY: ancient-secret}
  buckets:
    image: cairn-minio
    depends_on: [s3]
    entrypoint: sh -c "mc config host add s3 http://s3:9000 ancient ancient-secret S3v4 && mc mb s3/dropbox && mc policy upload s3/dropbox"
x-expect: {server: s3, keys: ancient ancient-secret, buckets: [dropbox], upload: [dropbox]}
