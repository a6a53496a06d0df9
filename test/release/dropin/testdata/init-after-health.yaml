services:
  minio:
    image: cairn-minio
    command: server /data --console-address ":9001"
    ports: ["9000:9000", "9001:9001"]
    environment: {MINIO_ROOT_USER: cms, MINIO_ROOT_PASSWORD: cms-secret}
    volumes: [minio:/data]
    healthcheck: {test: [CMD, mc, ready, local], interval: 1s, retries: 60}
  createbuckets:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    entrypoint: >
      /bin/sh -c "
      /usr/bin/mc alias set myminio http://minio:9000 cms cms-secret;
      /usr/bin/mc mb myminio/assets;
      /usr/bin/mc anonymous set download myminio/assets;
      exit 0;
      "
volumes: {minio: }
x-expect: {keys: cms cms-secret, buckets: [assets], download: [assets], origins: {"http://localhost:3000": true}}
