#!/usr/bin/env bash
# Runs a command in a work tree of another commit, which is gone afterwards.
#
#   test/bench/last.sh 26555a0 go build -o /tmp/last ./cmd/cairn
set -euo pipefail
cd "$(dirname "$0")/../.."

commit=$1
shift
git cat-file -e "$commit^{commit}" 2>/dev/null || { echo "commit $commit is not in this clone: git fetch --unshallow brings it"; exit 1; }
tree=$(mktemp -d)
trap 'git worktree remove --force "$tree"' EXIT
git worktree add --detach --quiet "$tree" "$commit"
# Up to 0.5.0, go.mod names a toolchain. A comparison needs the same compiler on both sides.
PATH=$(go env GOROOT)/bin:$PATH
(cd "$tree" && CGO_ENABLED=0 GOTOOLCHAIN=local "$@")
