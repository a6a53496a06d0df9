x-client: &client
  image: cairn-minio
  environment: {MC_HOST_m: "http://chain:chain-secret@minio:9000"}
services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: chain, MINIO_ROOT_PASSWORD: chain-secret}
  wait:
    <<: *client
    command: ready m
    depends_on: [minio]
  bucket:
    <<: *client
    entrypoint: [mc, mb, m/history]
    depends_on: {wait: {condition: service_completed_successfully}}
  versions:
    <<: *client
    command: version enable m/history
    depends_on: {bucket: {condition: service_completed_successfully}}
x-expect: {keys: chain chain-secret, buckets: [history], versioned: [history]}
