#!/usr/bin/env bash
# Measures clusters of 1, 3 and 6 nodes with the same load per node: cairn in its default configuration and without
# encryption, next to MinIO or to cairn's last release, in turn and in the same run. Every cluster has six drives in
# total, so all of them encode data as 3+3. cairn's drives are in three zones. Clients use all nodes, and the CPU time is
# the sum over the nodes.
#
#   sudo MINIO=/path/to/minio test/bench/cluster.sh
#   sudo CLIENT=load NODES=6 test/bench/cluster.sh
#
# Each node has its own network namespace on one bridge (MinIO needs an address for each node), so the script needs root
# and iproute2. Variables, in addition to those of common.sh:
#   NODES   "1 3 6". 2 measures a primary that waits for its second machine, with the scheme that cairn chooses
#   CONC    4 clients for each node
#   SIZES   "4KiB 64KiB 1MiB 16MiB"; see s3bench for "light"
#   PLACE   a directory for the drives (default /dev/shm: a tmpfs)
#   HTTPS   1: all servers use TLS for clients. MinIO then also uses it between its nodes
#   SPREAD  seconds (default 0). If set, the rows are replaced by small objects under 64 prefixes for this long. The table
#           shows how ranges and CPU time spread over the nodes. Use it with CAIRN_SPLIT_LOAD=100 on a small machine.
#           Only the default configuration is measured, with test/bench/load
#   IDLE    30 seconds in which six idle nodes are measured; 0 omits that
set -euo pipefail
cd "$(dirname "$0")/../.."

counts=${NODES:-1 3 6}
clients=${CONC:-4}
sizes=${SIZES:-4KiB 64KiB 1MiB 16MiB}
idle=${IDLE:-30}
spread=${SPREAD:-0}
known_ways="default unencrypted plaintext"
. test/bench/common.sh
if [ "$spread" != 0 ]; then labels=default; fi
for nodes in $counts; do
  case $nodes in 1 | 2 | 3 | 6) ;; *) fail "NODES may name 1, 2, 3 and 6" ;; esac
done

net=10.231.77
bridge=cairn-bench
forward=(-i "$bridge" -o "$bridge" -j ACCEPT)
if ip link show "$bridge" >/dev/null 2>&1; then fail "the bridge $bridge exists: wait for the other run, or remove it with ip link del"; fi
cleanup() {
  stop
  for i in 1 2 3 4 5 6; do
    ip link del "cb$i" 2>/dev/null || true # a namespace releases its links too late for the next run
    ip netns del "$bridge-$i" 2>/dev/null || true
  done
  ip link del "$bridge" 2>/dev/null || true
  iptables -D FORWARD "${forward[@]}" 2>/dev/null || true
}
trap cleanup EXIT
trap 'exit 1' INT TERM

ip link add "$bridge" type bridge
ip addr add "$net.254/24" dev "$bridge"
ip link set "$bridge" up
# Where Docker runs, what a bridge forwards passes its firewall.
iptables -I FORWARD "${forward[@]}" 2>/dev/null || true
for i in 1 2 3 4 5 6; do
  ip netns add "$bridge-$i"
  ip link add "cb$i" type veth peer name eth0 netns "$bridge-$i"
  ip link set "cb$i" master "$bridge" up
  ip -n "$bridge-$i" addr add "$net.$i/24" dev eth0
  ip -n "$bridge-$i" link set eth0 up
  ip -n "$bridge-$i" link set lo up
done

scheme=http
certificate=()
if [ -n "${HTTPS:-}" ]; then
  scheme=https
  mkdir -p "$out/certs/CAs"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=cairn-bench -keyout "$out/certs/private.key" -out "$out/certs/public.crt" \
    -addext "subjectAltName=$(seq -s , -f "IP:$net.%g" 6)" 2>"$out/openssl.log"
  cp "$out/certs/public.crt" "$out/certs/CAs/"
  certificate=(--tls-cert "$out/certs/public.crt" --tls-key "$out/certs/private.key")
  export TLS=1
fi

cpu() { # clock ticks of all nodes
  local sum=0 p f
  for p in "${pids[@]}"; do
    f=$(sed 's/.*) //' "/proc/$p/stat")
    # shellcheck disable=SC2086
    set -- $f
    sum=$((sum + ${12} + ${13}))
  done
  echo "$sum"
}

measure_idle() { # LABEL PIDS
  local before after p
  sleep 15 # for the work that follows a start
  before=$(cpu)
  sleep "$idle"
  after=$(cpu)
  if [ -n "${PROFILE:-}" ]; then # apart, as so many samples cost more than the nodes at rest
    perf record -q -g -F 4999 -p "$2" -o "$out/idle.perf" -- sleep "$idle" 2>/dev/null
    echo "$1 idle: $(perf script -i "$out/idle.perf" -F comm,pid,ip,sym 2>/dev/null | python3 test/bench/profile.py | tr -s ' ' | tr '\n' ',')"
  fi
  {
    echo "$1 idle: $(awk -v t=$((after - before)) -v s="$idle" -v hz="$(getconf CLK_TCK)" 'BEGIN { printf "%.2f %% of a core", 100 * t / hz / s / 6 }') a node"
    for p in "${pids[@]}"; do awk '/VmRSS/ { printf "%d MiB ", $2 / 1024 }' "/proc/$p/status"; done
    echo "of memory"
  } | tee "$out/$1-idle.txt"
}

# measure_spread prints a row for every 15 s of PUTs, and one each for GETs and HEADs of all objects at the end.
measure_spread() { # PIDS
  local began=$SECONDS objects=0 result op
  local load=("$out/load" -hosts "$(seq -s , -f "$net.%g:9000" "$nodes")" -access-key benchkey -secret-key benchsecret -pids "$1"
    -clients $((clients * nodes)) -prefixes 64)
  echo '| nodes | after | operation | ranges | op/s | CPU us/op | p50 / p99 | busiest node |'
  echo '| --- | --- | --- | --- | --- | --- | --- | --- |'
  while [ $((SECONDS - began)) -lt "$spread" ]; do
    result=$("${load[@]}" -op put -skip "$objects" -duration 15s)
    objects=$((objects + $(python3 -c 'import json, sys; print(json.loads(sys.argv[1])["objects"])' "$result")))
    spread_row PUT "$result" $((SECONDS - began))
  done
  for op in get stat; do
    result=$("${load[@]}" -op "$op" -objects "$objects" -duration 5s)
    spread_row "${op^^}" "$result" $((SECONDS - began))
  done
}

spread_row() { # OPERATION RESULT SECONDS
  "$binary" status --json --admin-listen "$net.1:9001" >"$out/status.json" || true # it fails if there are warnings
  python3 -c '
import json, sys
nodes, op, result, after, status = sys.argv[1:]
row = "| {nodes} | {after} s | {op} | {ranges} | {ops:,.0f} | {cpu_us:,.0f} | {p50} / {p99} | {busiest:.2f} |"
print(row.format(nodes=nodes, after=after, op=op, ranges=len(json.load(open(status))["load"]["ranges"]), **{"busiest": 1, **json.loads(result)}))
' "$nodes" "$@" "$out/status.json"
}

measure() { # LABEL
  local list
  list=$(IFS=,; echo "${pids[*]}")
  if [ "$spread" != 0 ]; then
    measure_spread "$list"
    return
  fi
  if [ "$nodes" = 6 ] && [ "$idle" != 0 ]; then measure_idle "$1" "$list"; fi
  # shellcheck disable=SC2086
  CONC=$((clients * nodes)) JSON=$out/$1-cluster-$nodes-$run.json test/bench/s3bench "$1" "$(seq -s , -f "$net.%g:9000" "$nodes")" benchkey benchsecret "$list" $sizes
}

# formed reports whether cairn uses all drives: for data as 3+3, and for five voters in each group.
formed() {
  "$binary" status --json --admin-listen "$net.1:9001" 2>/dev/null | tee "$out/status.json" | python3 -c '
import json, sys
s = json.loads(sys.stdin.read() or "{}")
coded = any(p["scheme"] == "3+3" and p["healthy"] == p["count"] for p in s.get("placement_groups") or [])
coded = coded or len(s.get("nodes") or []) == 2 and "cairn recover" in (s.get("protection") or {}).get("text", "")
sys.exit(not (coded and not s.get("moves") and all(g["voters"] == 5 for g in s["groups"])))'
}

run_cairn() { # LABEL
  local metrics='' i args
  configure "$1"
  for i in $(seq "$nodes"); do
    args=(--data-dir "$work/node$i" --listen "$net.$i:9000" --admin-listen "$net.$i:9001" "${certificate[@]}" "${options[@]}")
    if [ "$nodes" = 1 ]; then
      args+=(--zones 3 --drives-per-zone 2)
    else
      args+=(--node "n$i" --zone "$(echo abc | cut -c $(((i - 1) * 3 / nodes + 1)))" --drives-per-zone $((6 / nodes))
        --cluster-listen "$net.$i:9002" --cluster-advertise "$net.$i:9002")
      if [ "$i" = 1 ]; then args+=(--cluster-init); else args+=(--join-token "$("$binary" cluster token --admin-listen "$net.1:9001")"); fi
    fi
    ip netns exec "$bridge-$i" "$binary" server "${args[@]}" >"$out/$1-$nodes-$i.log" 2>&1 &
    pids+=($!)
    ready "http://$net.$i:9001/health/ready"
    metrics="$metrics http://$net.$i:9001/metrics"
  done
  await "the cluster to use all drives" formed
  METRICS=$metrics measure "$1"
}

run_minio() {
  local i d drives=()
  for i in $(seq "$nodes"); do
    for d in $(seq $((6 / nodes))); do
      mkdir -p "$work/node$i/drive$d"
      if [ "$nodes" = 1 ]; then drives+=("$work/node$i/drive$d"); else drives+=("$scheme://$net.$i:9000$work/node$i/drive$d"); fi
    done
  done
  for i in $(seq "$nodes"); do
    ip netns exec "$bridge-$i" "$MINIO" server --quiet --certs-dir "$out/certs" --address "$net.$i:9000" --console-address "$net.$i:9001" \
      "${drives[@]}" >"$out/minio-$nodes-$i.log" 2>&1 &
    pids+=($!)
  done
  for i in $(seq "$nodes"); do ready "$scheme://$net.$i:9000/minio/health/cluster"; done
  measure minio
}

for nodes in $counts; do
  for run in $(seq "$RUNS"); do
    for label in $(labels_of_run "$run"); do
      if [ "$label" = plaintext ] && [ "$nodes" = 1 ]; then continue; fi # one node has no connections to others
      echo "== $label, nodes: $nodes, run $run"
      work=$(mktemp -d "${PLACE:-/dev/shm}/cairn-bench.XXXXXX")
      if [ "$label" = minio ]; then run_minio; else run_cairn "$label"; fi
      stop
    done
  done
done
if [ "$spread" = 0 ]; then python3 test/bench/table.py "$out" cluster "$labels"; fi
cat "$out"/*-idle.txt 2>/dev/null || true
echo "client: $client; $SECONDS s; rows and logs: $out"
