#!/usr/bin/env bash
# Runs suites of test/integration, as in: test/scripts/suites.sh failover sites
#
# All suites are one program, which go test links only after a change. The tests of each file get their own process, so
# that they use all cores, and a crash ends only them. "go doc ./test/integration" lists the suites.
set -euo pipefail
cd "$(dirname "$0")/../integration"
export CAIRN_TIER=${CAIRN_TIER:-integration}
program=$PWD/../../bin/integration.test

run_file() { # PROGRAM FILE
  local tests output began=$SECONDS result=ok
  tests=$(sed -nE 's/^func ((Test|Fuzz)[A-Za-z0-9_]*)\(.*/\1/p' "$2" | paste -sd '|' -)
  [ -n "$tests" ] || return 0
  output=$(TEST_FILES=$2 ../scripts/exec-test.sh "$1" -test.v -test.timeout 40m -test.paniconexit0 -test.run "^($tests)\$" 2>&1) || result=FAIL
  printf '%s\n%s\t%s\t%ds\n' "$output" $result "test/integration/$2" $((SECONDS - began)) >"$outputs/$2"
  echo "$outputs/$2"
  [ $result = ok ]
}

files=()
for suite in "${@:?name a suite, such as failover}"; do
  compgen -G "${suite}_*_test.go" >/dev/null || { echo "There is no suite $suite: 'go doc ./test/integration' lists them." >&2; exit 2; }
  files+=("$suite"_*_test.go)
done
go test -c -tags integration -o "$program" .
# The goroutines of a simulation constantly wake each other, which costs a third more across processors. The release check
# pays that, so that they also run at the same time.
[ -n "${CAIRN_TEST_REQUIRE_TOOLS:-}" ] || export GOMAXPROCS=${GOMAXPROCS:-1}
outputs=$(mktemp -d)
trap 'rm -rf "$outputs"' EXIT
export outputs
export -f run_file
# Large files tend to take longest, so they come first. One reader prints the outputs, so that they do not mix.
ls -S "${files[@]}" | xargs -n 1 -P $(($(getconf _NPROCESSORS_ONLN) + 1)) bash -c 'run_file "$@"' - "$program" |
  while read -r output; do cat "$output"; done
