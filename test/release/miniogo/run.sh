#!/usr/bin/env bash
# Runs the functional tests of minio-go against a cairn with --compat minio on loopback.
#
#   MINIO_GO=DIR test/release/miniogo/run.sh
#
# DIR is a checkout of github.com/minio/minio-go; differences.tsv names the commit. The tests run twice: without TLS the
# SDK signs each chunk of a body, and with TLS it also tests encryption with the client's keys.
#
# The run passes if the tests that do not pass are exactly those in differences.tsv, each with its listed error.
#
# Needs go, openssl and python3. Variables: OUT, the directory for logs (a new one in TMPDIR); CAIRN, the binary (built
# from this tree); SCHEMES ("http https").
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
: "${MINIO_GO:?names a checkout of github.com/minio/minio-go}"
OUT=${OUT:-$(mktemp -d "${TMPDIR:-/tmp}/minio-go.XXXXXX")}
mkdir -p "$OUT"
OUT=$(cd "$OUT" && pwd)
echo "logs: $OUT"

if [ -z "${CAIRN:-}" ]; then
  CAIRN=$OUT/cairn
  (cd "$here/../../.." && "${GO:-go}" build -o "$CAIRN" ./cmd/cairn)
fi
(cd "$MINIO_GO" && "${GO:-go}" build -o "$OUT/functional" functional_tests.go)
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=localhost \
  -addext subjectAltName=IP:127.0.0.1 -keyout "$OUT/key.pem" -out "$OUT/cert.pem" 2>"$OUT/openssl.log"

server=''
stop() {
  if [ -n "$server" ]; then
    kill "$server" 2>/dev/null || true
    wait "$server" 2>/dev/null || true
  fi
  server=''
  rm -rf "$OUT/data" "$OUT/work"
}
trap stop EXIT

results=()
for scheme in ${SCHEMES:-http https}; do
  tls=() https=0
  if [ "$scheme" = https ]; then
    tls=(--tls-cert "$OUT/cert.pem" --tls-key "$OUT/key.pem") https=1
  fi
  mkdir -p "$OUT/data" "$OUT/work"
  : >"$OUT/server-$scheme.log"
  CAIRN_ROOT_ACCESS_KEY=functional CAIRN_ROOT_SECRET_KEY=functional-secret "$CAIRN" server --compat minio --data-dir "$OUT/data" \
    --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --console-listen off "${tls[@]}" >>"$OUT/server-$scheme.log" 2>&1 &
  server=$!
  endpoint=''
  while [ -z "$endpoint" ]; do
    kill -0 "$server" || { cat "$OUT/server-$scheme.log" >&2; exit 1; }
    sleep 0.1
    endpoint=$(sed -n 's|.*msg=serving s3=https\?://\([^ ]*\) .*|\1|p' "$OUT/server-$scheme.log")
  done
  echo "testing $scheme://$endpoint"
  (cd "$OUT/work" && TMPDIR=$OUT/work SERVER_ENDPOINT=$endpoint ACCESS_KEY=functional SECRET_KEY=functional-secret ENABLE_HTTPS=$https \
    SSL_CERT_FILE=$OUT/cert.pem ENABLE_KMS=1 MINT_MODE=full RUN_ON_FAIL=1 "$OUT/functional") >"$OUT/$scheme.json"
  stop
  results+=("$OUT/$scheme.json")
done
"${PYTHON:-python3}" "$here/judge.py" "$here/differences.tsv" "${results[@]}"
