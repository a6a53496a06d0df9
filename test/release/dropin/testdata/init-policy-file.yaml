services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: market, MINIO_ROOT_PASSWORD: market-secret}
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    volumes: ["./policy.json:/policy.json:ro"]
    entrypoint: sh -c "mc alias set m http://minio:9000 market market-secret && mc mb m/products && mc anonymous set-json /policy.json m/products"
x-files:
  policy.json: |
    {"Version": "2012-10-17", "Statement": [
      {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::products/images/*"]}]}
x-expect: {keys: market market-secret, buckets: [products], download: [products/images]}
