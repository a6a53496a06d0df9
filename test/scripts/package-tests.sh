#!/usr/bin/env bash
# Runs the tests that CI needs for every change, and that need only Go: the first tier, the tests that begin with
# tier.CI, all of test/layering, and the slow ones among those that docs/internals/design-rules.md and test/layering/destroy.go
# name. One command runs them all, because each further one would link the same test programs again. With --print, it
# only prints the command, and test/layering checks that no test is missing.
set -euo pipefail
cd "$(dirname "$0")/../.."

named() { # as in "directory TestOne, TestTwo, other/directory TestThree"
  awk -F'|' '/^\| S?[0-9]+ \|/ { print $(NF - 1) }' docs/internals/design-rules.md
  grep -oE '"[a-z0-9/-]+ Test[^"]*"' test/layering/destroy.go
}
in_tier() { # TIER: prints "<directory TestName>" for each of its tests
  grep -rE -B3 --include='*_test.go' --exclude-dir=model "^.tier\.$1\(" cluster cmd s3api server storage test |
    sed -nE 's|^(.*)/[^/]*_test\.go-func (Test[^(]*).*|<\1 \2>|p'
}
slow=$(in_tier '(CI|Integration)')
tests=()
for word in $(named | tr '",' '  ') $({ in_tier CI && grep '^<test/layering ' <<<"$slow"; } | tr -d '<>'); do
  if [[ $word != Test* ]]; then
    dir=$word
  elif [[ $slow == *"<$dir $word>"* ]]; then
    tests+=("$word")
  fi
done
# The packages in test take longest, so they come first.
command=(env CAIRN_TIER= "CAIRN_TEST_SLOW=$(IFS=, && echo "${tests[*]}")"
  go test -exec "'$PWD/test/scripts/exec-test.sh'" -tags integration ./test/... ./...)
if [ "${1:-}" = --print ]; then echo "${command[*]}"; else "${command[@]}"; fi
