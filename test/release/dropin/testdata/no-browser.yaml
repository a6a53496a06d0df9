services:
  minio:
    image: cairn-minio
    command: server /data
    tmpfs: [/data]
    environment: {MINIO_BROWSER: "off", MINIO_ROOT_USER: test, MINIO_ROOT_PASSWORD: testtest}
x-expect: {keys: test testtest, console: -1}
