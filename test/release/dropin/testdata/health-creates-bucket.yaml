services:
  minio:
    image: cairn-minio
    command: server /data
    environment:
      MC_HOST_here: http://minioadmin:minioadmin@localhost:9000
    healthcheck: {test: "mc mb -p here/fixtures", interval: 2s, retries: 30}
x-expect: {keys: minioadmin minioadmin, buckets: [fixtures]}
