services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: admin, MINIO_ROOT_PASSWORD: admin-secret}
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      sh -ec "mc alias set m http://minio:9000 admin admin-secret; mc mb m/events;
      mc admin user svcacct info m COLLECTORKEY || mc admin user svcacct add --access-key COLLECTORKEY --secret-key collector-secret m admin;
      mc admin user svcacct ls m admin | grep COLLECTORKEY;
      mc admin accesskey create m/ --access-key EXPORTERKEY --secret-key exporter-secret"
x-expect:
  keys: admin admin-secret
  buckets: [events]
  users: [{keys: COLLECTORKEY collector-secret, writes: events}, {keys: EXPORTERKEY exporter-secret, writes: events}]
