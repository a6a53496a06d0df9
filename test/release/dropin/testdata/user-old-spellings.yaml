services:
  minio:
    image: cairn-minio
    command: server /data
    environment: {MINIO_ACCESS_KEY: owner, MINIO_SECRET_KEY: owner-secret}
  init:
    image: cairn-minio
    depends_on: [minio]
    volumes: ["./read.json:/read.json"]
    entrypoint: >
      sh -ec "mc config host add m http://minio:9000 owner owner-secret; mc mb m/tiles;
      mc admin policy add m tile-reader /read.json; mc admin user add m renderer renderer-secret;
      mc admin policy set m tile-reader user=renderer"
x-files:
  read.json: "\uFEFF{\"Version\": \"2012-10-17\",\r\n\"Statement\": [{\"Effect\": \"Allow\", \"Action\": [\"s3:GetObject\"], \"Resource\": [\"arn:aws:s3:::tiles/*\"]}]}\r\n"
x-expect:
  keys: owner owner-secret
  buckets: [tiles]
  users: [{keys: renderer renderer-secret, reads: tiles}]
