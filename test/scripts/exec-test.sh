#!/bin/sh
# For go test -exec: runs a test program in the directory of its package. Tests have small heaps and much garbage, so
# fewer collections save up to a fifth of their time. Packages that measure or limit memory keep the default.
if ! grep -qE 'MemStats|AllocsPerRun|runtime/metrics|SetMemoryLimit' ./*.go; then
  export GOGC=300
fi
exec "$@"
