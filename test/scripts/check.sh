#!/usr/bin/env bash
# The tests of packages in ".ci/run check": all tiers of CI for those in CHANGED, and the first two for those in REACHED.
set -euo pipefail
cd "$(dirname "$0")/../.."

run_tests() { # TIER PACKAGE...: except for those that have their own steps
  local package packages=()
  for package in "${@:2}"; do
    case $package in
    ./test/e2e | ./test/e2e/* | ./test/integration | ./test/model) ;;
    *) packages+=("$package") ;;
    esac
  done
  [ ${#packages[@]} -gt 0 ] || return 0
  CAIRN_TIER=$1 go test -tags integration -v -exec "'$PWD/test/scripts/exec-test.sh'" "${packages[@]}"
}

# test/layering reads all files, and imports none of them.
[[ " $CHANGED $REACHED " == *" ./test/layering "* ]] || REACHED+=" ./test/layering"
status=0
run_tests integration $CHANGED || status=1
run_tests ci $REACHED || status=1
exit $status
