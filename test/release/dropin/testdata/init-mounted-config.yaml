services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: mounted, MINIO_ROOT_PASSWORD: mounted-secret}
  mc:
    image: cairn-minio
    depends_on: [minio]
    environment: {MC_CONFIG_DIR: /config}
    volumes: ["./mc:/config:ro"]
    command: mb dev/reports
x-files:
  mc/config.json: |
    {"version": "10", "aliases": {"dev": {"url": "http://minio:9000", "accessKey": "mounted", "secretKey": "mounted-secret", "api": "s3v4", "path": "auto"}}}
x-expect: {keys: mounted mounted-secret, buckets: [reports]}
