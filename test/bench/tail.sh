#!/usr/bin/env bash
# Measures the median and the p99 of 4 KiB PUTs to one process with six drives: at full load, where requests wait for
# each other, and then at a fixed rate, where they wait for background work. test/bench/control shows what the machine
# causes by itself. The client is always test/bench/load.
#
#   MINIO=/path/to/minio test/bench/tail.sh
#
# Variables, in addition to those of common.sh:
#   RATE    1000 PUTs per second, for twice DUR
#   PLACE   a directory for the drives (default /dev/shm: a tmpfs)
set -euo pipefail
cd "$(dirname "$0")/../.."

rate=${RATE:-1000}
known_ways="default unencrypted"
WAYS=${WAYS-default}
. test/bench/common.sh
trap stop EXIT
trap 'exit 1' INT TERM
go build -o "$out/control" ./test/bench/control

start() { # LABEL
  local health=http://127.0.0.1:9730/
  case $1 in
    control) "$out/control" -listen 127.0.0.1:9730 & ;;
    minio)
      mkdir -p "$work"/drive{1..6}
      health=http://127.0.0.1:9730/minio/health/cluster
      "$MINIO" server --quiet --address 127.0.0.1:9730 --console-address 127.0.0.1:9731 "$work"/drive{1...6} &
      ;;
    *)
      configure "$1"
      health=http://127.0.0.1:9731/health/ready
      "$binary" server --data-dir "$work" --zones 3 --drives-per-zone 2 --listen 127.0.0.1:9730 --admin-listen 127.0.0.1:9731 "${options[@]}" &
      ;;
  esac >"$out/$1-tail.log" 2>&1
  pids=($!)
  ready "$health"
}

put() { "$LOAD" -hosts 127.0.0.1:9730 -access-key benchkey -secret-key benchsecret -pids "${pids[0]}" -op put "$@"; }

for run in $(seq "$RUNS"); do
  for label in $labels control; do
    echo "== $label, run $run"
    work=$(mktemp -d "${PLACE:-/dev/shm}/cairn-bench.XXXXXX")
    start "$label"
    put -duration "$DUR" | tee "$out/$label-full-$run.json"
    sleep 1
    put -duration "$DUR$DUR" -rate "$rate" -skip 100000000 | tee "$out/$label-fixed-$run.json" # Go adds up "10s10s"
    stop
  done
done

# shellcheck disable=SC2086
python3 -c '
import glob, json, sys
out, rate, *labels = sys.argv[1:]
titles = {"default": "cairn", "unencrypted": "cairn unencrypted", "last": "previous cairn", "minio": "MinIO unencrypted"}

def median(label, load):
    runs = sorted((json.load(open(f)) for f in glob.glob(f"{out}/{label}-{load}-*.json")), key=lambda r: float(r["p99"][:-2]))
    return "{ops:,.0f} | {p50} / {p99}".format(**runs[len(runs) // 2])

print(f"| server | full load: op/s | p50 / p99 | at {int(rate):,}: op/s | p50 / p99 |\n| --- | --- | --- | --- | --- |")
for label in labels:
    print("|", titles.get(label, label), "|", median(label, "full"), "|", median(label, "fixed"), "|")
' "$out" "$rate" $labels control
echo "each figure is from the run with the median p99; $SECONDS s; rows and logs: $out"
