services:
  objectstorage:
    image: cairn-minio
    entrypoint: >
      /bin/sh -c "set -e; mkdir -p \"/data/$$BUCKET\";
      exec /usr/bin/docker-entrypoint.sh server --address 0.0.0.0:19000 --console-address 0.0.0.0:19001 /data"
    environment: {BUCKET: recordings, MINIO_ROOT_USER: object_storage_user, MINIO_ROOT_PASSWORD: object_storage_password}
x-expect: {server: objectstorage, keys: object_storage_user object_storage_password, port: 19000, console: 19001, buckets: [recordings]}
