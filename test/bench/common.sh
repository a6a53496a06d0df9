# Builds the binaries for tail.sh, which sources it in the root of the repository. Variables:
#   MINIO   the binary of MinIO, to compare with. It does not encrypt objects in these runs
#   LAST    a commit or a binary of cairn to compare with, in its default configuration (default: the last release if
#           there is no MINIO; empty: none)
#   CAIRN   the binary to measure (default: built from this tree)
#   WAYS    configurations of cairn (default "default unencrypted"):
#             default      new buckets are encrypted, and nodes use TLS
#             unencrypted  --default-encryption none
#   DUR     15s for each row
#   RUNS    1: how often each server is measured
#   OUT     a directory for the rows as JSON and the servers' logs (default: a new one, printed)
# shellcheck shell=bash

fail() { echo "$*" >&2; exit 1; }

out=${OUT:-$(mktemp -d)}
mkdir -p "$out"
out=$(cd "$out" && pwd)
[[ ${RUNS:=1} =~ ^[1-9][0-9]?$ ]] || fail "RUNS must be a number from 1 to 99"
export CGO_ENABLED=0 # as in releases
export DUR=${DUR:-15s}
export CAIRN_ROOT_ACCESS_KEY=benchkey CAIRN_ROOT_SECRET_KEY=benchsecret
export MINIO_ROOT_USER=benchkey MINIO_ROOT_PASSWORD=benchsecret MINIO_ROOTDRIVE_THRESHOLD_SIZE=1MB
unset CAIRN_DEFAULT_ENCRYPTION LOAD

if [ -n "${MINIO:-}" ]; then last=${LAST-}; else last=${LAST-363dac9b}; fi

# The columns of the tables, in order.
labels=
for way in ${WAYS-default unencrypted}; do
  case " $known_ways " in *" $way "*) labels="$labels $way" ;; *) fail "WAYS may name: $known_ways" ;; esac
done
labels="$labels${last:+ last}${MINIO:+ minio}"

LOAD=$out/load
go build -o "$LOAD" ./test/bench/load

if [ -n "${CAIRN:-}" ]; then cp "$CAIRN" "$out/cairn"; else go build -o "$out/cairn" ./cmd/cairn; fi
if [ -f "$last" ]; then
  cp "$last" "$out/last"
elif [ -n "$last" ]; then
  test/bench/last.sh "$last" go build -o "$out/last" ./cmd/cairn
fi

# configure sets binary and options for the cairn of a label.
configure() { # LABEL
  binary=$out/cairn options=()
  case $1 in
    unencrypted) options=(--default-encryption none) ;;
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
