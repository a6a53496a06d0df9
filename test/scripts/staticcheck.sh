#!/usr/bin/env bash
# Runs staticcheck on everything, tests included, and fails for findings in lines that are newer than the commit below. Older lines are
# corrected when they are changed.
#
#   test/scripts/staticcheck.sh [PACKAGE...]
set -euo pipefail
cd "$(dirname "$0")/../.."

since=df98381d
version=v0.8.2

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# A line for each new line of a Go file: path:number
git diff --find-renames=30% -l0 --unified=0 "$since" -- '*.go' | awk '
  /^\+\+\+ / { file = substr($2, 3) }
  /^@@ / { split($3, new, ","); first = substr(new[1], 2); lines = new[2] == "" ? 1 : new[2]
           for (i = 0; i < lines; i++) print file ":" first + i }' >"$work/new"

# Not go run, which exits with 1 after every failure, as staticcheck does for findings.
GOBIN=$work go install -ldflags=-w "honnef.co/go/tools/cmd/staticcheck@$version"
code=0
"$work/staticcheck" -tags 'e2e long scale compose brokers dist stores' "${@:-./...}" >"$work/found" || code=$?
[ "$code" -le 1 ] || { cat "$work/found"; exit "$code"; } # 1: there are findings
if grep -E '\((compile|config)\)$' "$work/found"; then exit 1; fi # such packages were not checked
# With -trimpath, a cached finding can have the path of another clone.
awk -F: 'NR == FNR { new[$0]; next }
  { place = $1 ":" $2; if (place ~ /^(\.\.)?\//) while (!(place in new) && sub(/^[^\/]*\//, "", place)) {} }
  place in new { print; found = 1 }
  END { exit found }' "$work/new" "$work/found"
