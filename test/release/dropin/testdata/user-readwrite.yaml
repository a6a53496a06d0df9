services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: root, MINIO_ROOT_PASSWORD: root-secret}
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      sh -ec "mc alias set m http://minio:9000 root root-secret; mc mb m/screenshots;
      mc admin user add m reporter reporter-secret; mc admin policy attach m readwrite --user reporter;
      mc admin policy attach m readwrite --user=reporter; mc admin user list m | grep reporter"
x-expect:
  keys: root root-secret
  buckets: [screenshots]
  users: [{keys: reporter reporter-secret, writes: screenshots}]
