services:
  minio:
    image: cairn-minio
    command: server --console-address :9001
    environment: [MINIO_CONFIG_ENV_FILE=/etc/config.env]
    volumes: ["./minio.env:/etc/config.env:ro", "disk:/mnt/data"]
volumes: {disk: }
x-files:
  minio.env: |
    # The server's settings
    export MINIO_ROOT_USER=homelab
    MINIO_ROOT_PASSWORD="quoted-secret"
    MINIO_VOLUMES="/mnt/data"
x-expect: {keys: homelab quoted-secret}
