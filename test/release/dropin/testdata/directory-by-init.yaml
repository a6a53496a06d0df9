services:
  prepare:
    image: cairn-minio
    entrypoint: [mkdir, -p, /data/snapshots]
    volumes: [store:/data]
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    depends_on: {prepare: {condition: service_completed_successfully}}
    environment: {MINIO_ROOT_USER: backup, MINIO_ROOT_PASSWORD: backup-secret}
    volumes: [store:/data]
volumes: {store: }
x-expect: {keys: backup backup-secret, region: minio, buckets: [snapshots]}
