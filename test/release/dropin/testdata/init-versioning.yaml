services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: state, MINIO_ROOT_PASSWORD: state-secret}
    volumes: ["./state:/data"]
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      sh -ec "mc alias set s http://minio:9000 state state-secret; mc mb s/plans; mc version enable s/plans;
      mc mb --with-versioning s/modules; mc version info s/modules | grep -i enabled"
x-expect: {keys: state state-secret, buckets: [plans, modules], versioned: [plans, modules]}
