services:
  minio:
    image: cairn-minio
    command: server /mnt/a /mnt/b --console-address :9001
    init: true
    environment: {MINIO_ROOT_USER: nas, MINIO_ROOT_PASSWORD: nas-secret}
    volumes: ["./a:/mnt/a", "./b:/mnt/b"]
x-expect: {keys: nas nas-secret, logs: [drives=2]}
