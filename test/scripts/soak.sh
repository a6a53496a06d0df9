#!/usr/bin/env bash
# Runs the suites with random input again and again, each time with new seeds, until MINUTES (30) are over or one fails.
# Its log then names the seed.
#
# Variables: SUITES and PACKAGES, what runs; CAIRN_SEED, a seed for all of them (random); CAIRN_SEEDS, how many seeds from there on
# TestSeeds of the suite ranges runs in each round (200).
set -euo pipefail
cd "$(dirname "$0")/../.."
export CAIRN_TIER=release

minutes=${MINUTES:-30}
read -ra suites <<<"${SUITES:-clocks crash events generations membership network placement ranges recovery secrets}"
read -ra packages <<<"${PACKAGES:-./test/testkit/linear ./test/testkit/netcluster ./test/store}"
export CAIRN_SEED=${CAIRN_SEED:-random} CAIRN_SEEDS=${CAIRN_SEEDS:-200}
round=0
SECONDS=0
while [ $SECONDS -lt $((minutes * 60)) ]; do
  round=$((round + 1))
  echo "== round $round (after $SECONDS s)"
  test/scripts/suites.sh "${suites[@]}"
  go test -tags integration -count=1 -timeout 20m "${packages[@]}"
done
echo "== $round rounds without a failure"
