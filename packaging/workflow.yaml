# The workflow for GitHub Actions, which packaging/set-address.sh installs. It has not been run there yet.
name: ci
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27" # go.mod names only the oldest release that works
          check-latest: true
      - run: .ci/run
      - if: github.ref_type == 'tag'
        run: make dist
      - if: github.ref_type == 'tag'
        uses: actions/upload-artifact@v4
        with:
          name: dist
          path: bin/dist
