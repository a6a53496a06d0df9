#!/usr/bin/env bash
# Lists known vulnerabilities that the cairn binary can reach, in Go itself and in libraries, and fails if there are any.
# The Go vulnerability database comes as a module, from where all others come.
#
#   test/scripts/vulnerable.sh [BINARY]
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
binary=${1:-$work/cairn}
[ $# -gt 0 ] || CGO_ENABLED=0 go build -o "$binary" ./cmd/cairn

# Outside of the repository, "latest" does not depend on go.mod.
reports=$(cd "$work" && go mod download -json golang.org/x/vulndb@latest | sed -n 's/^\t"Dir": "\(.*\)",*$/\1/p')
go run ./test/scripts/vulnerable "$reports/data/osv" "$work/db"
echo "vulnerability database: $(basename "$reports")"
go run golang.org/x/vuln/cmd/govulncheck@latest -db "file://$work/db" -mode=binary "$binary"
