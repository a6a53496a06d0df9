services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
  init:
    image: cairn-minio
    network_mode: service:minio
    entrypoint: >-
      sh -c "curl --retry 60 --retry-delay 1 --retry-connrefused -fsS localhost:9000/minio/health/ready
      && mc alias set local http://localhost:9000 minioadmin minioadmin && mc mb --region us-west-2 local/metastore"
x-expect: {keys: minioadmin minioadmin, region: us-west-2, buckets: [metastore]}
