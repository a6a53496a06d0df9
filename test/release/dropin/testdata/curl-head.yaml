services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    hostname: files
    environment: {MINIO_ROOT_USER: invoices, MINIO_ROOT_PASSWORD: invoices-secret}
    healthcheck: {test: "curl -sI 127.0.0.1:9000/minio/health/ready | head -n1 | grep -q '200 OK'", interval: 2s, retries: 30}
x-expect: {keys: invoices invoices-secret}
