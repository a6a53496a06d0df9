services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {HOME: /srv, MINIO_ROOT_USER: trusted, MINIO_ROOT_PASSWORD: trusted-secret}
    volumes: ["./certs:/srv/.minio/certs"]
    healthcheck: {test: "curl -f --cacert /srv/.minio/certs/public.crt https://localhost:9000/minio/health/live", interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    environment: {HOME: /srv}
    volumes: ["./certs/public.crt:/srv/.mc/certs/CAs/store.crt:ro"]
    entrypoint: sh -ec "mc alias set s https://minio:9000 trusted trusted-secret; mc mb s/bot-data"
x-expect: {keys: trusted trusted-secret, tls: true, buckets: [bot-data]}
