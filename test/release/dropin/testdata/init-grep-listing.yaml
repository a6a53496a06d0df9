services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: video, MINIO_ROOT_PASSWORD: video-secret}
  init:
    image: cairn-minio
    depends_on: [minio]
    entrypoint:
      - /bin/bash
      - -ec
      - |
        mc alias set v http://minio:9000 video video-secret
        mc ls v | grep -q ' clips/$$' || mc mb v/clips
        [[ $$(mc ls v | awk '{print $$5}') == clips/ ]]
        mc ls --json v | grep -q '"key":"clips/"'
x-expect: {keys: video video-secret, buckets: [clips]}
