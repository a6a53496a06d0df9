#!/usr/bin/env bash
# Longer repetitions of what go test ./... shows in small: more operations beside the model, more power cuts, more places
# where faults strike; and a start with 100,000 users. About ten minutes on 2 cores; make soak begins with it.
#
# Variables: STEPS operations beside the model (100000), ROUNDS power cuts of whole
# stores (30), HISTORIES random histories of a bucket with lifecycle rules (100),
# FAULTS places in a move between storage classes where each kind of fault strikes
# (12), SECONDS_DRIVE seconds of power cuts of one drive (20).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CAIRN_TIER=release

go test -count=1 -timeout 20m ./test/store -run '^TestVersionsModel$' -store.steps="${STEPS:-100000}"
go test -tags long -count=1 -timeout 10m -v ./test/store -run '^TestManyUsers$'
go test -count=1 -timeout 10m ./test/integration/crash -crash.rounds="${ROUNDS:-30}"
go test -count=1 -timeout 10m ./test/integration/background -run '^TestLifecycleHistories$' -histories="${HISTORIES:-100}"
go test -count=1 -timeout 10m ./test/integration/background -run '^TestLifecycleFaults$' -faults="${FAULTS:-12}"
CAIRN_SEED=random go test -count=4 -timeout 10m ./test/integration/background -run '^TestFullStoreGetsADrive$'
go test -count=1 -timeout 10m ./storage/drive -run 'Crash' -crash.seconds="${SECONDS_DRIVE:-20}"
