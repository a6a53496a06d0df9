services:
  minio:
    image: cairn-minio
    command: server /data
    secrets: [access_key, secret_key]
secrets:
  access_key: {file: ./keys/access}
  secret_key: {file: ./keys/secret}
x-files: {keys/access: swarm, keys/secret: "swarm-secret\n"}
x-expect: {keys: swarm swarm-secret}
