services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: platform, MINIO_ROOT_PASSWORD: platform-secret}
    healthcheck: {test: "curl -f http://localhost:9000/minio/health/live", interval: 1s, retries: 60}
  init:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: [sh, -ec]
    command:
      - |
        mc alias set m http://minio:9000 platform platform-secret
        mc mb m/tenant-a m/tenant-b
        cat > /tmp/tenant.json <<END
        {"Version": "2012-10-17", "Statement": [
          {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::tenant-a", "arn:aws:s3:::tenant-a/*"]}]}
        END
        mc admin policy info m tenant-a || mc admin policy create m tenant-a /tmp/tenant.json
        mc admin user info m tenant_a || mc admin user add m tenant_a tenant-a-secret
        mc admin policy attach --user tenant_a m tenant-a
        mc alias set t http://minio:9000 tenant_a tenant-a-secret
        echo hello | mc pipe t/tenant-a/welcome
x-expect:
  keys: platform platform-secret
  buckets: [tenant-a, tenant-b]
  objects: {tenant-a/welcome: hello}
  users: [{keys: tenant_a tenant-a-secret, writes: tenant-a, never: tenant-b}]
