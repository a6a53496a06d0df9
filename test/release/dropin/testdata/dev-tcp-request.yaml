services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: descriptor, MINIO_ROOT_PASSWORD: descriptor-secret}
    healthcheck:
      test:
        - CMD-SHELL
        - exec 3<>/dev/tcp/localhost/9000 && printf 'GET /minio/health/ready HTTP/1.0\r\nHost:localhost\r\n\r\n' >&3 && grep -q ' 200 ' <&3
      interval: 2s
      retries: 30
x-expect: {keys: descriptor descriptor-secret}
