#!/bin/bash
# One machine of TestDocsStartPagesWork. The test starts it in new namespaces, and it lives until its input ends.
#
#   machine.sh boot NAME DIRECTORY BINARY   makes the system's directories private, and mounts two disks
#   machine.sh disk MOUNTPOINT              mounts a new disk of 4 TB
#
# Under the names sudo, apt and systemctl, it stands in for these programs. test/release/dist tests the real package and service.
set -euo pipefail

if [ $$ != 1 ] && [ ! -d /run/machine ]; then
  echo "machine.sh changes system directories, so it runs only in the namespaces of its test" >&2
  exit 1
fi

disk() {
  local image
  image=$(mktemp /run/machine/disk.XXXXXX)
  truncate --size 4TB "$image"
  mkfs.ext4 -q -m 0 -T largefile4 -J size=16 -E lazy_itable_init=1,lazy_journal_init=1,nodiscard "$image"
  mkdir -p "$1"
  mount -o loop,noinit_itable "$image" "$1"
}

boot() {
  local name=$1 shared=$2 binary=$3 dir program
  hostname "$name"
  ip link set lo up
  for dir in /etc /var/lib /var/backups /usr/local /mnt; do
    mkdir -p "$shared/$name/upper$dir" "$shared/$name/work$dir"
    mount -t overlay overlay -o "lowerdir=$dir,upperdir=$shared/$name/upper$dir,workdir=$shared/$name/work$dir" "$dir"
  done
  mount -t tmpfs tmpfs /run
  mkdir /run/machine
  mount --bind "$shared/$name" /run/machine
  cp "$(dirname "$0")/../../../packaging/files/cairn.yaml" /run/machine/
  install "$binary" /usr/local/bin/cairn
  for program in machine.sh sudo apt systemctl; do
    install "$0" "/usr/local/bin/$program"
  done
  printf '127.0.0.1 localhost\n10.0.0.1 s3.example.com\n10.0.0.2 smtp.example.com\n10.0.0.3 s3.example.net\n' >/etc/hosts
  cat "$shared/s3.crt" >>/etc/ssl/certs/ca-certificates.crt
  disk /mnt/disk1
  disk /mnt/disk2
  echo booted
  read -r || true
}

stop() {
  local pid
  pid=$(cat "/run/$1.pid" 2>/dev/null) || return 0
  rm "/run/$1.pid"
  kill "$pid"
  tail --pid "$pid" -s 0.1 -f /dev/null
}

start() {
  case $1 in
  cairn)
    if grep -q '^node:' /etc/cairn/cairn.yaml; then # the namespaces share a kernel, so cairn would consider them one machine
      export CAIRN_MACHINE=$HOSTNAME
    fi
    setsid setpriv --reuid cairn --regid cairn --clear-groups env -C / \
      cairn server --config /etc/cairn/cairn.yaml </dev/null >>/run/machine/log 2>&1 &
    echo $! >/run/cairn.pid
    cairn health --config /etc/cairn/cairn.yaml --timeout 30s >/dev/null 2>&1 || kill -0 $!
    ;;
  haproxy) haproxy -D -n 200 -p /run/haproxy.pid -f /etc/haproxy/haproxy.cfg </dev/null >>/run/machine/log 2>&1 ;;
  esac
}

case "$(basename "$0") $1" in
"machine.sh boot" | "machine.sh disk") "$@" ;;
"sudo "*) exec env -i PATH="$PATH" CAIRN_YES=true "$@" ;; # the reader answers questions with yes
"apt install")
  if [ ! -e /run/machine/installed ]; then
    id cairn >/dev/null 2>&1 || useradd --system --user-group cairn
    rm -rf /etc/cairn /var/lib/cairn # of the host, and only in the overlay
    install -D -m 640 -g cairn /run/machine/cairn.yaml /etc/cairn/cairn.yaml
    install -d -m 700 -o cairn -g cairn /var/lib/cairn
    touch /run/machine/installed
  fi
  systemctl restart cairn
  ;;
"systemctl stop") stop "$2" ;;
"systemctl restart")
  stop "$2"
  start "$2"
  ;;
*)
  echo "machine.sh cannot stand in for $(basename "$0") $*" >&2
  exit 1
  ;;
esac
