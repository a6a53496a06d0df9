# Sourced by scripts that show that tests can fail. Each of them removes one rule at a time from a copy of the code,
# expects a test to fail, and ends with: exit $status. Their argument is one of these:
#   none      try every rule
#   PATTERN   try only the rules whose names match this regular expression
#   --check   run no test; only check that each text and each test still exists, as test/layering does
export CAIRN_TIER=release # a skipped test would notice nothing
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
only=${1:-}
status=0

without() { # RULE PACKAGE TEST FILE OLD NEW
  local text
  text=$(<"$4")
  if [[ $text != *"$5"* ]]; then
    echo "NOT FOUND   $1: $4 no longer contains: $5"
    status=1
    return
  fi
  if ! grep -q "^func $3(" "$2"/*_test.go; then
    echo "NOT FOUND   $1: $2 no longer has $3"
    status=1
    return
  fi
  if [[ $only == --check ]]; then
    echo "found       $1: $2 $3"
    return
  fi
  [[ $1 =~ $only ]] || return 0
  printf '%s\n' "${text/"$5"/"$6"}" >"$dir/changed.go"
  printf '{"Replace": {"%s": "%s"}}' "$PWD/$4" "$dir/changed.go" >"$dir/overlay.json"
  # Only an assertion counts. A compile error or a crash shows that the edit is wrong, not that the test notices it.
  if go test -tags integration -overlay "$dir/overlay.json" -vet=off -failfast -count=1 -run "^$3\$" "./$2" >"$dir/out" 2>&1 ||
    ! grep -q -- "--- FAIL: $3" "$dir/out" || grep -q '^panic: \(runtime error\|test timed out\)' "$dir/out"; then
    echo "NOT NOTICED $1"
    tail -n 5 "$dir/out"
    status=1
  else
    echo "noticed     $1"
    grep -a '^ *[a-z_]*_test\.go:[0-9]*: ' "$dir/out" | tail -n 1 | sed 's/^ */              /' | cut -c1-200 || true
  fi
}
