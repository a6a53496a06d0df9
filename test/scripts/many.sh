#!/usr/bin/env bash
# What shows only with many: a key with 100,000 versions, and a store with OBJECTS (200000) objects opened again and walked by
# lifecycle rules.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CAIRN_TIER=release

objects=${OBJECTS:-200000}
go test -tags long -count=1 -timeout 10m ./test/store -run '^TestManyVersions'
go test -tags scale -count=1 -timeout 20m -v -skip '^TestManyKeys$' ./test/release/scale -objects "$objects" -grow 5000 -grow-step 2500 -versions "$objects" -buckets 1000
