services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001 --json
    environment:
      MINIO_ROOT_USER: metrics
      MINIO_ROOT_PASSWORD: metrics-secret
      MINIO_PROMETHEUS_AUTH_TYPE: public
      MINIO_PROMETHEUS_URL: http://prometheus:9090
      MINIO_UPDATE: "off"
x-expect:
  keys: metrics metrics-secret
  logs: ['"names":"MINIO_PROMETHEUS_AUTH_TYPE MINIO_PROMETHEUS_URL MINIO_UPDATE"', '"msg":"serving"']
