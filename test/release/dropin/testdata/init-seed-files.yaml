services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: seeder, MINIO_ROOT_PASSWORD: seeder-secret}
    healthcheck: {test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"], interval: 1s, retries: 60}
  seed:
    image: cairn-minio
    depends_on: {minio: {condition: service_healthy}}
    volumes: ["./seed:/seed:ro"]
    entrypoint: >
      sh -ec "mc alias set s http://minio:9000 seeder seeder-secret; mc mb s/samples;
      mc cp --recursive /seed/ s/samples/; mc cp /seed/*.csv s/samples/flat/; mc cp /seed/a.csv s/samples/renamed.csv"
x-files: {seed/a.csv: "1,2", seed/b.csv: "3,4", "seed/year=2026/Übersicht 1+1.txt": two}
x-expect:
  keys: seeder seeder-secret
  buckets: [samples]
  objects: {samples/a.csv: "1,2", samples/flat/b.csv: "3,4", samples/renamed.csv: "1,2", "samples/year=2026/Übersicht 1+1.txt": two}
