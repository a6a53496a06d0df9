#!/usr/bin/env bash
# Measures cairn (one process, six drives in three zones) in its default configuration and without encryption, next to
# MinIO with six drives or to cairn's last release, in turn and in the same run. Prints tables.
#
#   MINIO=/path/to/minio test/bench/bench.sh
#   CLIENT=load test/bench/bench.sh
#
# Needs python3, and botocore for the listing. Variables, in addition to those of common.sh:
#   PLACES  "tmpfs disk": where the drives are. tmpfs measures the CPU, disk the disk
#   TMPFS   a directory on a tmpfs (default /dev/shm), DISK one on a disk (default .)
#   SIZES   "4KiB 64KiB 1MiB 16MiB light". "light" is few clients, see s3bench
#   CONC    16 clients
#   KEYS    40000 objects for the listing; 0 omits it
set -euo pipefail
cd "$(dirname "$0")/../.."

places=${PLACES:-tmpfs disk}
sizes=${SIZES:-4KiB 64KiB 1MiB 16MiB light}
keys=${KEYS:-40000}
export CONC=${CONC:-16}
known_ways="default unencrypted"
. test/bench/common.sh
trap stop EXIT
trap 'exit 1' INT TERM

measure() { # LABEL HOST:PORT PLACE SIZE
  if [ "$4" = listing ]; then
    test/bench/s3list "$1" "$2" benchkey benchsecret "${pids[0]}" bench-listing fill "$keys" | tee "$out/$1-$3-listing.txt"
  else # HEAD costs the same for all sizes
    REREAD=$([ "$3" != disk ] || echo 1) STAT=$([ "$4" = "${sizes%% *}" ] || echo no) JSON=$out/$1-$3-$4-$run.json test/bench/s3bench "$1" "$2" benchkey benchsecret "${pids[0]}" "$4"
  fi
}

run_cairn() { # LABEL PLACE SIZE
  configure "$1"
  # shellcheck disable=SC2086
  "$binary" server --data-dir "$work" --zones 3 --drives-per-zone 2 --listen 127.0.0.1:9710 --admin-listen 127.0.0.1:9711 \
    "${options[@]}" ${CAIRN_ARGS:-} >"$out/$1-$2-$3.log" 2>&1 &
  pids=($!)
  ready http://127.0.0.1:9711/health/ready
  METRICS=http://127.0.0.1:9711/metrics measure "$1" 127.0.0.1:9710 "$2" "$3"
}

run_minio() { # PLACE SIZE
  mkdir -p "$work"/drive{1..6}
  "$MINIO" server --quiet --address 127.0.0.1:9720 --console-address 127.0.0.1:9721 "$work"/drive{1...6} >"$out/minio-$1-$2.log" 2>&1 &
  pids=($!)
  ready http://127.0.0.1:9720/minio/health/cluster
  measure minio 127.0.0.1:9720 "$1" "$2"
}

for place in $places; do
  parent=${TMPFS:-/dev/shm}
  if [ "$place" = disk ]; then parent=${DISK:-.}; fi
  # What one size left behind must not burden the next, nor the faster server more than the slower: each begins with
  # an empty store.
  for size in $sizes $([ "$keys" = 0 ] || echo listing); do
    for run in $(seq "$RUNS"); do
      for label in $(labels_of_run "$run"); do
        echo "== $label on $place, $size, run $run"
        work=$(mktemp -d "$parent/cairn-bench.XXXXXX")
        if [ "$label" = minio ]; then run_minio "$place" "$size"; else run_cairn "$label" "$place" "$size"; fi
        stop
      done
    done
  done
done
python3 test/bench/table.py "$out" "$places" "$labels"
cat "$out"/*-listing.txt 2>/dev/null || true
echo "client: $client; $SECONDS s; rows and logs: $out"
