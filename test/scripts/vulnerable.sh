#!/usr/bin/env bash
# Lists known vulnerabilities that the cairn binary can reach, in Go itself and in libraries, and fails if there are any.
# The Go vulnerability database comes as a module, from where all others come.
# Without an argument, it builds the binary with the Go of releases, which the Dockerfile pins.
#
#   test/scripts/vulnerable.sh [BINARY]
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
binary=${1:-$work/cairn}
if [ $# -eq 0 ]; then
  pinned=$(sed -n 's/^FROM golang:\([0-9.]*\) AS build$/go\1/p' Dockerfile)
  CGO_ENABLED=0 GOTOOLCHAIN=${pinned:?the Dockerfile pins no release of Go} go build -o "$binary" ./cmd/cairn
fi
go version "$binary"

# Outside of the repository, "latest" does not depend on go.mod.
reports=$(cd "$work" && go mod download -json golang.org/x/vulndb@latest | sed -n 's/^\t"Dir": "\(.*\)",*$/\1/p')
go run ./test/scripts/vulnerable "$reports/data/osv" "$work/db"
echo "vulnerability database: $(basename "$reports")"
go run golang.org/x/vuln/cmd/govulncheck@latest -db "file://$work/db" -mode=binary "$binary"
