services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: mlflow, MINIO_ROOT_PASSWORD: "p@ss/w0rd+x"}
    healthcheck: {test: "curl -f http://localhost:9000/minio/health/ready", interval: 1s, retries: 60}
  bucket:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    environment: {MC_HOST_store: "http://mlflow:p@ss/w0rd+x@minio:9000"}
    command: mb --ignore-existing store/experiments store/datasets
x-expect: {keys: mlflow p@ss/w0rd+x, buckets: [experiments, datasets]}
