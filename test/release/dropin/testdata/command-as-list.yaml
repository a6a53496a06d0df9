services:
  storage:
    image: cairn-minio
    command: ["server", "--address=0.0.0.0:9000", "--console-address=0.0.0.0:9001", "/export"]
    environment: {MINIO_ROOT_USER: AKIALOCALONLY0000000, MINIO_ROOT_PASSWORD: "wJ/alr+XUtn/FEMI=K7MDENG"}
    volumes: ["./objects:/export"]
x-expect: {server: storage, keys: AKIALOCALONLY0000000 wJ/alr+XUtn/FEMI=K7MDENG}
