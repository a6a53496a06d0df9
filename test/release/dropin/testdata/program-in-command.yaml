services:
  minio:
    image: cairn-minio
    command: minio server /data/minio --console-address :9001
    environment: {MINIO_ROOT_USER: wiki, MINIO_ROOT_PASSWORD: wiki-attachments}
    volumes: [files:/data]
volumes: {files: }
x-expect: {keys: wiki wiki-attachments}
