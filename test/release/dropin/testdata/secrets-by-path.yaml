services:
  minio:
    image: cairn-minio
    command: server --console-address :9001 /data
    secrets: [s3_user, s3_password]
    environment:
      MINIO_ROOT_USER_FILE: /run/secrets/s3_user
      MINIO_ROOT_PASSWORD_FILE: /run/secrets/s3_password
secrets:
  s3_user: {file: ./user.txt}
  s3_password: {file: ./password.txt}
x-files: {user.txt: "vault\n", password.txt: "saved-on-windows\r\n"}
x-expect: {keys: vault saved-on-windows}
