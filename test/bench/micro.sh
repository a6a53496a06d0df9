#!/usr/bin/env bash
# Compares the small benchmarks of the hot path with those of the last release, by benchstat.
#
#   test/bench/micro.sh            # or: make bench-micro
#
# The benchmarks of both are built first and then run in turn, so that a machine that gets slower or faster does so for both. Variables:
#   LAST   the commit to compare with (363dac9b: the last release)
#   COUNT  rounds (8); TIME for each benchmark of a round (200ms)
#   ONLY   a regular expression of package:benchmarks lines below to run
#   OUT    a folder for the results (default: a new one, printed)
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0 # as in releases

last=${LAST:-363dac9b}
count=${COUNT:-8}
time=${TIME:-200ms}
out=${OUT:-$(mktemp -d)}
mkdir -p "$out/old" "$out/new"
out=$(cd "$out" && pwd)

# What each is: signature check and chunked decode, stripe encode, shard to another node and back, extent append and index get, Raft apply, index get and
# list page of metadata.
hot="
sigv4:^(BenchmarkCheck|BenchmarkChunks)$
erasure:^BenchmarkEncode$
shardrpc:^(BenchmarkAppend|BenchmarkRead)$
drive:^(BenchmarkAppend|BenchmarkRead)$
rangestate:^(BenchmarkApplyPut|BenchmarkObject|BenchmarkList1000)$
"
hot=$(grep -E "${ONLY:-.}" <<<"$hot" | grep .)

directory() { find ./cluster ./s3api ./storage -type d -name "$1"; } # a package may be elsewhere in another commit

build() { # FOLDER: the test binaries of the tree we are in
  local packages
  read -ra packages <<<"$(for line in $hot; do directory "${line%%:*}"; done | tr '\n' ' ')"
  go test -c -o "$1/" "${packages[@]}"
}
export -f build directory
export hot
build "$out/new"
test/bench/last.sh "$last" bash -c 'build "$0"' "$out/old"

for _ in $(seq "$count"); do
  for line in $hot; do
    package=${line%%:*}
    for which in old new; do
      # In the package's folder, as go test does.
      (cd "$(directory "$package")" && "$out/$which/$package.test" -test.run '^$' -test.bench "${line#*:}" -test.benchtime "$time" -test.benchmem) >>"$out/$which.txt"
    done
  done
done
go run golang.org/x/perf/cmd/benchstat@v0.0.0-20260929162123-406019bb8b68 "$out/old.txt" "$out/new.txt"
echo "results: $out"
