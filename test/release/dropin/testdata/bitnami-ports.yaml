services:
  objects:
    image: cairn-minio
    user: "1001"
    environment:
      MINIO_ROOT_USER: tracker
      MINIO_ROOT_PASSWORD: tracker-secret
      MINIO_API_PORT_NUMBER: 9900
      MINIO_CONSOLE_PORT_NUMBER: 9901
      MINIO_DATA_DIR: /data
      MINIO_DEFAULT_BUCKETS: "artifacts; models"
      BITNAMI_DEBUG: "true"
    healthcheck: {test: [CMD, mc, ls, local/models], interval: 2s, retries: 30}
x-expect: {server: objects, keys: tracker tracker-secret, port: 9900, console: 9901, buckets: [artifacts, models]}
