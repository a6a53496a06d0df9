# What bench.sh and cluster.sh share. They source it in the root of the repository. Variables of both:
#   MINIO   the binary of MinIO, to compare with. It does not encrypt objects in these runs
#   LAST    a commit or a binary of cairn to compare with, in its default configuration (default: the last release if
#           there is no MINIO; empty: none)
#   CAIRN   the binary to measure (default: built from this tree)
#   WAYS    configurations of cairn (default "default unencrypted"):
#             default      new buckets are encrypted, and nodes use TLS
#             unencrypted  --default-encryption none
#             plaintext    the same with --cluster-plaintext (only cluster.sh)
#   CLIENT  "warp" (WARP names its binary, or it is on the PATH) or "load" (test/bench/load). Default: warp if available
#   DUR     15s for each row. warp waits another 3 s before each
#   MD5     1: uploads send Content-MD5
#   RUNS    1: how often each server is measured. The servers take turns, and a row shows the run with the median CPU time
#   TOUCH   4G: memory that is used once before each PUT row of 64 KiB or more, see s3bench. Empty: none
#   PROFILE 1: add a table of where the time goes, and the minimum of each row (perf)
#   OUT     a directory for the rows as JSON and the servers' logs (default: a new one, printed)
# shellcheck shell=bash

fail() { echo "$*" >&2; exit 1; }

out=${OUT:-$(mktemp -d)}
mkdir -p "$out"
out=$(cd "$out" && pwd)
[[ ${RUNS:=1} =~ ^[1-9][0-9]?$ ]] || fail "RUNS must be a number from 1 to 99"
export CGO_ENABLED=0 # as in releases
export DUR=${DUR:-15s} TOUCH=${TOUCH-4G}
export CAIRN_ROOT_ACCESS_KEY=benchkey CAIRN_ROOT_SECRET_KEY=benchsecret
export MINIO_ROOT_USER=benchkey MINIO_ROOT_PASSWORD=benchsecret MINIO_ROOTDRIVE_THRESHOLD_SIZE=1MB
unset CAIRN_DEFAULT_ENCRYPTION LOAD

if [ -n "${PROFILE:-}" ] && ! command -v perf >/dev/null; then fail "PROFILE needs perf (Debian: linux-perf)"; fi
if [ -n "${MINIO:-}" ]; then last=${LAST-}; else last=${LAST-e1c92df0}; fi

# The columns of the tables, in order. table.py knows their titles.
labels=
for way in ${WAYS-default unencrypted}; do
  case " $known_ways " in *" $way "*) labels="$labels $way" ;; *) fail "WAYS may name: $known_ways" ;; esac
done
labels="$labels${last:+ last}${MINIO:+ minio}"

export WARP=${WARP:-warp}
client=${CLIENT:-$(if command -v "$WARP" >/dev/null; then echo warp; else echo load; fi)}
case $client in
  warp) WARP=$(realpath "$(command -v "$WARP")" 2>/dev/null) || fail "CLIENT=warp needs warp on the PATH, or its binary in WARP" ;;
  load) export LOAD=$out/load ;;
  *) fail "CLIENT may be warp or load" ;;
esac
go build -o "$out/load" ./test/bench/load
export WARM=$out/load

if [ -n "${CAIRN:-}" ]; then cp "$CAIRN" "$out/cairn"; else go build -o "$out/cairn" ./cmd/cairn; fi
if [ -f "$last" ]; then
  cp "$last" "$out/last"
elif [ -n "$last" ]; then
  test/bench/last.sh "$last" go build -o "$out/last" ./cmd/cairn
fi

# labels_of_run prints the labels, reversed in every second run. Otherwise, one server would always inherit the memory
# and the disk from the same predecessor.
labels_of_run() { # RUN
  # shellcheck disable=SC2086
  printf '%s\n' $labels | if (($1 % 2)); then cat; else tac; fi
}

# configure sets binary and options for the cairn of a label.
configure() { # LABEL
  binary=$out/cairn options=()
  case $1 in
    unencrypted) options=(--default-encryption none) ;;
    plaintext) options=(--default-encryption none --cluster-plaintext) ;;
    last) binary=$out/last ;;
  esac
}

work=   # the directory of the running store
pids=() # its processes

# stop ends the store and removes its data.
stop() {
  if [ ${#pids[@]} -gt 0 ]; then
    kill "${pids[@]}" 2>/dev/null || true
    wait "${pids[@]}" 2>/dev/null || true
  fi
  if [ -n "$work" ]; then rm -rf "$work"; fi
  pids=() work=
}

# await repeats a command until it succeeds, for about two minutes.
await() { # DESCRIPTION COMMAND...
  local p until=$((SECONDS + 120))
  until "${@:2}"; do
    for p in "${pids[@]}"; do kill -0 "$p" 2>/dev/null || fail "a server ended, see $out"; done
    [ $SECONDS -lt $until ] || fail "timed out waiting for $1, see $out"
    sleep 0.2
  done
}

ready() { await "$1" curl -skf -o /dev/null "$1"; } # URL
