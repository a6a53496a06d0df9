services:
  minio:
    image: cairn-minio
    command: server /data --console-address ":9001"
    expose: ["9000", "9001"]
    labels: ["proxy.host=s3.example.com"]
    networks: [edge]
    environment:
      MINIO_ROOT_USER: operator
      MINIO_ROOT_PASSWORD: 6f1c0d7e9a2b4c58
      MINIO_SERVER_URL: https://s3.example.com
      MINIO_BROWSER_REDIRECT_URL: https://console.example.com
networks: {edge: }
x-expect: {keys: operator 6f1c0d7e9a2b4c58, logs: [names=MINIO_SERVER_URL]}
