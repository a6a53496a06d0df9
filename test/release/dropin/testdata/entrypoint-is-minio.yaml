services:
  minio:
    image: cairn-minio
    entrypoint: ["/usr/bin/minio"]
    command: ["server", "/storage", "--console-address", ":9001", "--quiet"]
    environment: {MINIO_ROOT_USER: chat, MINIO_ROOT_PASSWORD: chat-uploads}
    volumes: [storage:/storage]
volumes: {storage: }
x-expect: {keys: chat chat-uploads}
