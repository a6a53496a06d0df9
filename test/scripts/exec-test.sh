#!/bin/sh
# For go test -exec: runs a test program in the directory of its package. Tests have small heaps and much garbage, so
# fewer collections save up to a fifth of their time. Tests that measure or limit memory keep the default. TEST_FILES
# names the files whose tests run, if these are not all.
if ! grep -qE 'MemStats|AllocsPerRun|runtime/metrics|SetMemoryLimit' ${TEST_FILES:-./*.go}; then
  export GOGC=300
fi
exec "$@"
