#!/usr/bin/env bash
# Every fuzz target for a moment, one binary a package: building them takes longer than running them.
#
# Variables: FUZZTIME for each target (3000x: so many inputs; a time limit can end a worker in the middle and fail for nothing).
# PACKAGES, the packages (all that have a fuzz target). GUIDED=0 tries inputs without looking at what code they reach: for that, all that is imported
# would have to be compiled once more.
set -euo pipefail
cd "$(dirname "$0")/../.."

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cache=$(go env GOCACHE)/fuzz
guided=-fuzz=.
if [ "${GUIDED:-1}" = 0 ]; then guided=; fi
read -ra packages <<<"${PACKAGES:-$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n 1 dirname | sort -u | tr '\n' ' ')}"
for dir in "${packages[@]}"; do
  go test -tags integration -c $guided -o "$scratch/fuzz" "$dir"
  for target in $(cd "$dir" && "$scratch/fuzz" -test.list '^Fuzz'); do
    echo "$dir $target"
    # An input that fails is written to the package's testdata. With goroutines, most inputs seem to reach new code,
    # and by default each of them is minimized for a minute.
    (cd "$dir" && "$scratch/fuzz" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "${FUZZTIME:-3000x}" -test.fuzzminimizetime 10x -test.fuzzcachedir "$cache/cairn/${dir#./}") >"$scratch/log" 2>&1 || {
      cat "$scratch/log"
      exit 1
    }
  done
done
