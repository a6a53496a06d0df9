#!/usr/bin/env bash
# Creates the images that the Dockerfile builds in, without an image registry: Go's with test/release/compose/base.sh, and
# Debian's from the result of packaging/shell.sh, which is all that the build needs from it. Images that were pulled are
# kept. On systems other than Debian, it does nothing, and Docker pulls the images.
set -euo pipefail
cd "$(dirname "$0")/../../.."
grep -qsx 'ID=debian' /etc/os-release || exit 0
test/release/compose/base.sh local

image=$(sed -n 's/^FROM \(debian:[^ ]*\) AS shell$/\1/p' Dockerfile)
sum=$(sha256sum packaging/shell.sh | cut -c 1-16)
if made=$(docker image inspect --format '{{with .Config}}{{index .Labels "cairn.shell"}}{{end}}' "$image" 2>/dev/null); then
  case $made in
    "" | "<no value>" | "$sum") exit 0 ;;
  esac
fi
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
packaging/shell.sh "$root/shell"
ln -s shell/usr/bin "$root/bin"
tar -C "$root" -c . | docker import --change "LABEL cairn.shell=$sum" - "$image" >/dev/null
echo "made $image"
