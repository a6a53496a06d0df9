# The cairn service of this machine. "cairn server --help" explains every key. After a change, run: systemctl restart cairn
data-dir: /var/lib/cairn

# By default, only this machine can use S3, on port 9000. To serve other machines:
#listen: :9000

# One directory on each mounted disk, owned by the user cairn. Without drives, cairn stores data in the data directory.
# Existing drives, even in the data directory, stay in use until you retire them: cairn drive retire
#drives:
#  - {path: /mnt/disk1/cairn}
#  - {path: /mnt/disk2/cairn}

# HTTPS. The user cairn must be able to read both files.
#tls-cert: /etc/cairn/s3.crt
#tls-key: /etc/cairn/s3.key
