services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: tcp, MINIO_ROOT_PASSWORD: tcp-secret}
    healthcheck: {test: "timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9000' || exit 1", interval: 2s, retries: 30}
x-expect: {keys: tcp tcp-secret}
