services:
  minio:
    image: cairn-minio
    entrypoint: /bin/bash
    command: ["-c", "mkdir -p /export/{raw,staged,curated} && /usr/bin/minio server /export --console-address :9001"]
    environment: {MINIO_ROOT_USER: pipeline, MINIO_ROOT_PASSWORD: pipeline-secret}
x-expect: {keys: pipeline pipeline-secret, buckets: [raw, staged, curated]}
