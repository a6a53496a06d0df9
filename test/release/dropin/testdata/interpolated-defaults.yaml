services:
  minio:
    image: cairn-minio
    command: server /data --address ":${DROPIN_PORT:-9100}" --console-address ":${DROPIN_CONSOLE:-9101}"
    environment:
      MINIO_ROOT_USER: ${DROPIN_USER:-crm}
      MINIO_ROOT_PASSWORD: ${DROPIN_PASSWORD:-change-me-please}
x-expect: {keys: crm change-me-please, port: 9100, console: 9101}
