#!/usr/bin/env bash
# Where no image registry is reached: makes the image that the Dockerfile builds in, under its tag, from this machine's
# Go, shell, downloaded modules and compiled packages, anew when other packages are imported. Where the image was pulled, or can be,
# nothing is made. With "local" as its argument it asks no registry.
set -euo pipefail
cd "$(dirname "$0")/../../.."

export CGO_ENABLED=0 GOFLAGS=-trimpath # as in the Dockerfile
image=$(sed -n 's/^FROM \(golang:[^ ]*\) AS build$/\1/p' Dockerfile)
sum=$({ go version; cat go.sum Dockerfile; go list -deps -f '{{if not (and .Module .Module.Main)}}{{.ImportPath}}{{end}}' ./cmd/cairn ./cmd/cairn-minio; } | sha256sum | cut -c 1-16)
if made=$(docker image inspect --format '{{with .Config}}{{index .Labels "cairn.packages"}}{{end}}' "$image" 2>/dev/null); then
  case $made in
    "" | "<no value>" | "$sum") exit 0 ;; # a registry's, or made from the same packages
  esac
elif [ "${1:-}" != local ] && timeout 60 docker pull -q "$image" >/dev/null 2>&1; then
  exit 0
fi

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
mkdir -p "$root"/{bin,tmp,root,usr/local/go,go/build,go/pkg}
chmod 1777 "$root/tmp"
for tool in sh mkdir; do
  path=$(command -v "$tool")
  cp -L "$path" "$root/bin/$tool"
  ldd "$path" | grep -o '/[^ ]*' | while read -r lib; do
    mkdir -p "$root$(dirname "$lib")"
    cp -L "$lib" "$root$lib"
  done
done
mkdir -p "$root/etc/ssl/certs" # the image takes them from here
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"

# Docker goes through all files of an image after each step that is built on it. So of Go and of the modules there are just the files that the Dockerfile compiles. Of each module
# "go mod download" wants a folder and what it was unpacked from.
go=$(go env GOROOT)
modules=$(go env GOMODCACHE)
cache=$(go env GOCACHE)
go mod download -json >"$root/downloads"
field() { sed -n "s|^\t\"$1\": \"$modules/\(.*\)\",*\$|\1|p" "$root/downloads"; }
field Dir | sed "s|^|$root/go/pkg/|" | xargs -d '\n' mkdir -p
go list -deps -f '{{$d := .Dir}}{{range .GoFiles}}{{$d}}/{{.}}
{{end}}{{range .SFiles}}{{$d}}/{{.}}
{{end}}{{range .HFiles}}{{$d}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$d}}/{{.}}
{{end}}' ./cmd/cairn ./cmd/cairn-minio >"$root/sources"
{
  printf '%s\n' VERSION go.env bin/go src/go.mod src/vendor/modules.txt
  (cd "$go" && ls -d pkg/include pkg/tool/*/{asm,compile,link})
  sed -n "s|^$go/||p" "$root/sources"
} | tar -C "$go" -c -T - | tar -C "$root/usr/local/go" -x
{
  field Info
  (cd "$modules" && find cache/download -name '*.mod') # of all that is required by something
  field Zip
  field Zip | sed 's/$/hash/'
  grep -v "^$go/" "$root/sources" | sed -n "s|^$modules/||p"
} | tar -C "$modules" -c -T - | tar -C "$root/go/pkg" -x
rm "$root/downloads" "$root/sources"

# And compiled here with the same flags: of the build cache the entries (-a names an action and its output, -d is the output) that lead to these packages.
go list -deps -export -f '{{.Export}}' ./cmd/cairn ./cmd/cairn-minio | grep . | sed "s|^$cache/||" >"$root/outputs"
find "$cache" -name '*-a' -print0 | xargs -0 grep -HE '^v1 ' | awk -v cache="$cache/" '
  FNR == NR { sub(/.*\//, ""); sub(/-d$/, ""); wanted[$0]; next }
  $3 in wanted { sub(/:v1$/, "", $1); print substr($1, length(cache) + 1) }' "$root/outputs" - >"$root/actions"
cat "$root/outputs" "$root/actions" | tar -C "$cache" -c -T - | tar -C "$root/go/build" -x
rm "$root/outputs" "$root/actions"

tar -C "$root" -c . | docker import \
  --change 'ENV PATH=/usr/local/go/bin:/bin HOME=/root GOTOOLCHAIN=local GOFLAGS=-modcacherw GOPROXY=off GOSUMDB=off GOMODCACHE=/go/pkg GOCACHE=/go/build' \
  --change "LABEL cairn.packages=$sum" \
  - "$image" >/dev/null
echo "made $image from $(go version)"
