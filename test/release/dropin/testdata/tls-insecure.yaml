services:
  minio:
    image: cairn-minio
    command: server --certs-dir /certs --address :443 --console-address :9443 /data
    environment: {MINIO_ROOT_USER: secure, MINIO_ROOT_PASSWORD: secure-secret}
    volumes: ["./certs:/certs:ro"]
    healthcheck: {test: [CMD, mc, ready, local, --insecure], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: sh -ec "mc --insecure alias set s https://minio secure secure-secret; mc mb s/dumps --insecure"
x-expect: {keys: secure secure-secret, tls: true, port: 443, console: 9443, buckets: [dumps]}
