services:
  minio:
    image: cairn-minio
    command: ["server", "/data", "--console-address", ":9001"]
    environment: [MINIO_ROOT_USER=admin, MINIO_ROOT_PASSWORD=tables-secret, MINIO_DOMAIN=minio]
    networks:
      lakehouse: {aliases: [tables.minio]}
  mc:
    image: cairn-minio
    depends_on: [minio]
    networks: [lakehouse]
    environment: [AWS_REGION=us-east-1]
    entrypoint: |
      /bin/sh -c "
      until (/usr/bin/mc config host add minio http://minio:9000 admin tables-secret) do echo waiting && sleep 1; done;
      /usr/bin/mc rm -r --force minio/tables;
      /usr/bin/mc mb minio/tables;
      /usr/bin/mc policy set public minio/tables && touch /tmp/done;
      tail -f /dev/null
      "
    healthcheck: {test: "test -e /tmp/done", interval: 1s, retries: 60}
networks: {lakehouse: }
x-expect: {keys: admin tables-secret, stay: [mc], buckets: [tables], download: [tables], upload: [tables]}
