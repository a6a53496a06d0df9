#!/usr/bin/env bash
# Measures what replication costs the site that takes the writes, and whether it keeps up. Two processes with six drives each
# and default settings run on this machine. For each size, three cases take turns:
#
#   none     a versioned bucket without rules
#   queued   the other site is stopped, so changes are only queued: the cost of the PUT itself
#   sent     the other site runs: the cost of the PUT and of sending the object
#
# Both sites share the processors, and a busier server needs less time for each request. So all cases have the same rate.
# A last run without a limit shows whether the lag grows.
#
# Variables: LOADS "4096:1000 1048576:60" (bytes:PUTs per second), DUR 5s, CONC 16 clients, ROUNDS 3, DIR (default /dev/shm).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0 # as in releases

out=$(mktemp -d "${DIR:-/dev/shm}/cairn-sites.XXXXXX")
bin=$(mktemp -d)
pids=()
stop() {
  if [ ${#pids[@]} -gt 0 ]; then
    kill -KILL "${pids[@]}" 2>/dev/null || true
    wait "${pids[@]}" 2>/dev/null || true
  fi
  pids=()
  rm -rf "$out/east" "$out/west"
}
trap 'stop; rm -rf "$out" "$bin"' EXIT
go build -o "$bin/" ./cmd/cairn ./test/bench/load
export CAIRN_ROOT_ACCESS_KEY=benchkey CAIRN_ROOT_SECRET_KEY=benchsecret

load() { # PORT ARGUMENTS...
  "$bin/load" -hosts "127.0.0.1:$1" -access-key benchkey -secret-key benchsecret -bucket bench "${@:2}"
}

start() { # NAME PORT
  "$bin/cairn" server --data-dir "$out/$1" --zones 3 --drives-per-zone 2 --listen "127.0.0.1:$2" --admin-listen "127.0.0.1:$(($2 + 1))" \
    --console-listen off >"$out/$1.log" 2>&1 &
  pids+=($!)
  curl -sf -o /dev/null --retry 100 --retry-all-errors --retry-delay 1 "http://127.0.0.1:$(($2 + 1))/health/ready"
  load "$2" -versioned -objects 1 -clients 1 >/dev/null
}

east() { "$bin/cairn" "$@" --data-dir "$out/east" --admin-listen 127.0.0.1:9731; }

measure() { # CASE SIZE RATE
  start east 9730
  start west 9740
  if [ "$1" != none ]; then
    echo benchsecret | east site add west --endpoint http://127.0.0.1:9740 --no-tls --access-key benchkey --secret-key-file - >/dev/null
    east replication add bench west >/dev/null
    east replication status --wait >/dev/null
  fi
  if [ "$1" = queued ]; then kill -STOP "${pids[1]}"; fi
  local ticks lag=0 row
  ticks=$(awk '{ print $14 + $15 }' "/proc/${pids[0]}/stat")
  row=$(load 9730 -size "$2" -rate "$3" -duration "${DUR:-5s}" -clients "${CONC:-16}")
  if [ "$1" = sent ] || [ "$1" = unlimited ]; then
    lag=$(east replication status --json | grep -o '"lag_seconds": *[0-9.]*' | grep -o '[0-9.]*$')
    east replication status --wait >/dev/null
  fi
  ticks=$(($(awk '{ print $14 + $15 }' "/proc/${pids[0]}/stat") - ticks))
  echo "{\"case\": \"$1\", \"size\": $2, \"seconds\": $((ticks * 1000 / $(getconf CLK_TCK)))e-3, \"lag\": $lag, ${row#\{}" | tee -a "$out/rows" >&2
  stop
}

for one in ${LOADS:-4096:1000 1048576:60}; do
  for _ in $(seq "${ROUNDS:-3}"); do
    for case in none queued sent; do measure $case "${one%:*}" "${one#*:}"; done
  done
  measure unlimited "${one%:*}" 0
done
python3 - "$out/rows" <<'PY'
import json, statistics, sys
rows = [json.loads(line) for line in open(sys.argv[1])]
def median(size, case, value):
    return statistics.median(value(r) for r in rows if r["size"] == size and r["case"] == case)
cpu = lambda r: r["seconds"] * 1e6 / r["objects"]
print("| bytes | case | PUT/s | median ms | CPU us per PUT | CPU against none | lag at the end, s |\n| --- | --- | --- | --- | --- | --- | --- |")
for size, case in dict.fromkeys((r["size"], r["case"]) for r in rows):
    print(f"| {size} | {case} | {median(size, case, lambda r: r['ops']):.0f} | {median(size, case, lambda r: float(r['p50'][:-2])):.1f} | {median(size, case, cpu):.0f} "
          f"| {median(size, case, cpu) / median(size, 'none', cpu):.2f} | {median(size, case, lambda r: r['lag']):.1f} |")
PY
