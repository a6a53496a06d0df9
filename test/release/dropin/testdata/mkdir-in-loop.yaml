services:
  minio:
    image: cairn-minio
    entrypoint: [bash, -c]
    command:
      - |
        IFS=, read -ra names <<< "$$BUCKETS"
        for name in "$${names[@]}"; do mkdir -p "/data/$$name"; done
        exec minio server /data --console-address :9001
    environment: {BUCKETS: "documents,thumbnails", MINIO_ROOT_USER: signer, MINIO_ROOT_PASSWORD: signer-secret}
    healthcheck: {test: "bash -c 'echo > /dev/tcp/localhost/9000'", interval: 2s, retries: 30}
x-expect: {keys: signer signer-secret, buckets: [documents, thumbnails]}
