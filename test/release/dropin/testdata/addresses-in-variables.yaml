services:
  minio:
    image: cairn-minio
    command: server /data
    environment:
      - MINIO_ADDRESS=:10000
      - MINIO_CONSOLE_ADDRESS=:10001
      - MINIO_ROOT_USER=notes
      - MINIO_ROOT_PASSWORD=notes-secret
x-expect: {keys: notes notes-secret, port: 10000, console: 10001}
