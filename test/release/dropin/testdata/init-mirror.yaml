services:
  minio:
    image: cairn-minio
    command: server /data --console-address :9001
    environment: {MINIO_ROOT_USER: site, MINIO_ROOT_PASSWORD: site-secret}
  publish:
    image: cairn-minio
    depends_on: [minio]
    working_dir: /project
    volumes: ["./project:/project"]
    entrypoint: >
      sh -ec "mc alias set w http://minio:9000 site site-secret; mc mb w/www; echo stale | mc pipe w/www/old.html;
      mc mirror --overwrite --remove --exclude '*.map' dist w/www; mc anonymous set download w/www/"
x-files: {project/dist/index.html: home, project/dist/js/app.js: code, project/dist/js/app.js.map: map}
x-expect:
  keys: site site-secret
  buckets: [www]
  download: [www]
  objects: {www/index.html: home, www/js/app.js: code, www/js/app.js.map: "-", www/old.html: "-"}
