services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    user: "1000:1000"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment: {MINIO_ROOT_USER: hardened, MINIO_ROOT_PASSWORD: hardened-secret}
    volumes: [data:/data]
    healthcheck: {test: [CMD, mc, ready, local], interval: 2s, retries: 30}
volumes: {data: }
x-expect: {keys: hardened hardened-secret}
