#!/usr/bin/env bash
# Installs what the tests need beside Go, as far as it is missing (Debian and Ubuntu
# packages). A tool is there if it works.
#
#   test/scripts/tools.sh compiler   what the race detector needs
#   test/scripts/tools.sh clients    what the end-to-end tests need
#   test/scripts/tools.sh programs   what the tests with a registry and backup programs need
#   test/scripts/tools.sh brokers    what the tests with real brokers need
#   test/scripts/tools.sh filesystems   what the tests on real file systems need
#   test/scripts/tools.sh install    what the tests of the packages need, beside Docker
#   test/scripts/tools.sh            all
set -euo pipefail
cd "$(dirname "$0")/../.."

venv=bin/clients # where aws and boto3 go if there are no packages of them; the tests look there, too
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

compiles() { # a C compiler alone cannot link without libc6-dev
  printf '#include <stdlib.h>\nint main(void) { return EXIT_SUCCESS; }\n' >"$scratch/probe.c"
  gcc -o "$scratch/probe" "$scratch/probe.c" && "$scratch/probe"
}
any() { # ARGUMENT... -- COMMAND...: one of the commands works with the arguments
  local arguments=()
  while [ "$1" != -- ]; do
    arguments+=("$1")
    shift
  done
  shift
  local command
  for command; do
    if "$command" "${arguments[@]}"; then return 0; fi
  done
  return 1
}

found() { # PATTERN: a program, where it is not on the path
  compgen -G "$1" >/dev/null
}

aws_cli() { # MAJOR: one of the aws commands is of that version
  local command
  for command in aws /usr/bin/aws /usr/local/bin/aws "$venv/bin/aws"; do
    case $("$command" --version 2>&1) in "aws-cli/$1."*) return 0 ;; esac
  done
  return 1
}

works() { # TOOL
  case $1 in
  gcc) compiles ;;
  aws1 | aws2) aws_cli "${1#aws}" ;;
  aws) any --version -- aws /usr/bin/aws "$venv/bin/aws" ;;
  boto3) any -c 'import boto3' -- python3 /usr/bin/python3 "$venv/bin/python3" ;;
  git | curl | s3cmd | rpm | promtool | docker-registry) "$1" --version ;;
  rclone | restic | pgbackrest) "$1" version ;;
  nginx) any -v -- nginx /usr/sbin/nginx ;;
  slapd) /usr/sbin/slapd -VV ;;
  389-ds-base) /usr/sbin/dscreate --help && found /usr/sbin/ns-slapd ;;
  samba) samba-tool --version && found /usr/sbin/samba && found /usr/share/samba/setup/provision.ldif ;;
  chromium) chromium --version ;;
  caddy) caddy version ;;
  certbot) certbot --version ;;
  pebble) pebble -h && pebble-challtestsrv -h ;;
  fuse3) fusermount3 --version ;;
  e2fsprogs) /sbin/mkfs.ext4 -V ;;
  xfsprogs) /sbin/mkfs.xfs -V ;;
  btrfs-progs) btrfs --version ;;
  mergerfs) command -v mergerfs ;;
  htpasswd) htpasswd -nbB user password ;;
  sftp) ssh -V && command -v sftp ;;
  haproxy) any -v -- haproxy /usr/sbin/haproxy ;;
  redis-server) redis-server --version ;;
  mmdebstrap) mmdebstrap --version ;;
  mosquitto) found /usr/sbin/mosquitto ;;
  exim4) found /usr/sbin/exim4 || found /usr/sbin/sendmail ;; # another mail server stays: Debian has one at a time
  rabbitmq-server) found '/usr/lib/rabbitmq/lib/*/sbin/rabbitmq-server' && found "$(command -v epmd)" ;;
  postgresql) found '/usr/lib/postgresql/*/bin/postgres' && found '/usr/lib/postgresql/*/bin/initdb' ;;
  esac >/dev/null 2>&1
}

packages_of() { # TOOL
  case $1 in
  gcc) echo gcc libc6-dev ;;
  aws | aws2) echo awscli ;; # version 2 since Debian 12, beside another one on the path
  aws1) ;;                   # PyPI has it
  exim4) echo exim4-daemon-light ;;
  samba) echo samba samba-ad-dc samba-ad-provision samba-dsdb-modules samba-vfs-modules iproute2 ;;
  sftp) echo openssh-client ;;
  htpasswd) echo apache2-utils ;;
  boto3) echo python3-boto3 ;;
  promtool) echo prometheus ;;
  *) echo "$1" ;;
  esac
}

missing() { # TOOL...: those that do not work
  local tool
  for tool; do
    works "$tool" || echo "$tool"
  done
}

sudo=
if [ "$(id -u)" -ne 0 ]; then sudo=sudo; fi

apt() { # as root, patient with mirrors and with another apt
  $sudo env DEBIAN_FRONTEND=noninteractive apt-get -q -o Acquire::Retries=5 -o DPkg::Lock::Timeout=300 "$@"
}

# The tests start their own servers. So the packages start none, and new directory servers stay off after a reboot.
install() (
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap '$sudo rm -f $policy' EXIT
    printf '#!/bin/sh\nexit 101\n' | $sudo tee $policy >/dev/null
    $sudo chmod +x $policy
  fi
  new=()
  for service in slapd smbd nmbd winbind samba-ad-dc docker-registry; do
    [ -e /etc/init.d/$service ] || new+=("$service")
  done
  status=0
  apt install -y --no-install-recommends "$@" || status=$?
  for service in "${new[@]}"; do
    if [ -e "/etc/init.d/$service" ]; then $sudo update-rc.d "$service" disable; fi
  done
  exit $status
)

case ${1:-all} in
compiler) tools=(gcc) ;;
clients) tools=(git curl rclone s3cmd restic aws aws1 aws2 boto3 nginx caddy haproxy chromium promtool slapd sftp htpasswd fuse3 certbot pebble) ;;
programs) tools=(docker-registry pgbackrest postgresql restic rclone nginx) ;;
brokers) tools=(rabbitmq-server postgresql redis-server mosquitto exim4) ;;
filesystems) tools=(e2fsprogs xfsprogs btrfs-progs mergerfs) ;;
install) tools=(git mmdebstrap rpm promtool) ;;
all) tools=(gcc git curl rclone s3cmd restic aws aws1 aws2 boto3 nginx caddy haproxy chromium rabbitmq-server postgresql redis-server mosquitto exim4 mmdebstrap rpm promtool slapd sftp htpasswd fuse3 certbot pebble samba 389-ds-base
  e2fsprogs xfsprogs btrfs-progs mergerfs docker-registry pgbackrest) ;;
*)
  echo "usage: test/scripts/tools.sh [compiler|clients|programs|brokers|filesystems|install]" >&2
  exit 2
  ;;
esac

mapfile -t lacking < <(missing "${tools[@]}")
if [ ${#lacking[@]} -eq 0 ]; then
  echo "all tools are there: ${tools[*]}"
  exit 0
fi
echo "installing ${lacking[*]}"
# A source that cannot be reached need not be one that is needed: what counts is what works at the end.
apt update || echo "apt-get update failed; going on with the lists that there are"
packages=()
for tool in "${lacking[@]}"; do
  read -ra of < <(packages_of "$tool") || of=()
  packages+=("${of[@]}")
done
if [ ${#packages[@]} -gt 0 ] && ! install "${packages[@]}"; then
  echo "not all at once: one by one"
  for tool in "${lacking[@]}"; do
    read -ra of < <(packages_of "$tool") || of=()
    [ ${#of[@]} -eq 0 ] || install "${of[@]}" || echo "no package for $tool"
  done
fi

mapfile -t python < <(
  for tool in "${tools[@]}"; do
    case $tool in aws | aws1 | boto3) missing "$tool" ;; esac
  done
)
if [ ${#python[@]} -gt 0 ]; then
  echo "from PyPI: ${python[*]}"
  python3 -m venv "$venv" || { install python3-venv && python3 -m venv "$venv"; } || true
  if [ -x "$venv/bin/python3" ]; then
    "$venv/bin/python3" -m pip install --quiet --retries 5 awscli boto3 || true
  fi
fi

needed=()
for tool in $(missing "${tools[@]}"); do
  case $tool in
  aws1) echo "NOT TO BE HAD HERE: aws-cli ${tool#aws}; the tests use the other version alone" ;;
  *) needed+=("$tool") ;;
  esac
done
if [ ${#needed[@]} -gt 0 ]; then
  echo "still missing or not working: ${needed[*]}" >&2
  exit 1
fi
