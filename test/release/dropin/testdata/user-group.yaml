services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: teacher, MINIO_ROOT_PASSWORD: teacher-secret}
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    environment: {MC_HOST_m: "http://teacher:teacher-secret@minio:9000"}
    entrypoint: >
      sh -ec 'mc mb m/course; for name in ada bob; do mc admin user add m $$name $$name-password; done;
      mc admin group add m students ada bob; mc admin policy attach m readonly --group students;
      mc admin user disable m bob; mc admin group ls m | grep students'
x-expect:
  keys: teacher teacher-secret
  buckets: [course]
  users: [{keys: ada ada-password, reads: course}, {keys: bob bob-password, never: course}]
