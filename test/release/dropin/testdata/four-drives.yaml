services:
  minio:
    image: cairn-minio
    command: server --console-address :9001 /data{1...4}
    environment: {MINIO_ROOT_USER: erasure, MINIO_ROOT_PASSWORD: erasure-secret}
    volumes: [d1:/data1, d2:/data2, d3:/data3, d4:/data4]
    healthcheck: {test: [CMD, mc, ready, local], interval: 2s, timeout: 5s, retries: 30}
volumes: {d1: , d2: , d3: , d4: }
x-expect: {keys: erasure erasure-secret, logs: [drives=4]}
