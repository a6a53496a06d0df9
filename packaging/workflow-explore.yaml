# The nightly searches for GitHub Actions, which packaging/set-address.sh installs. They have not been run there yet.
name: explore
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  explore:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - uses: actions/cache/restore@v4 # the times of the logs decide which searches are next
        with:
          path: bin/steps
          key: explore-${{ github.run_id }}
          restore-keys: explore-
      - run: sudo env "PATH=$PATH" make explore MINUTES=240 # some searches mount disks and create networks
      - if: always()
        run: sudo chown -R "$USER" bin && find bin/steps -type f -mtime +30 -delete
      - if: always()
        uses: actions/cache/save@v4
        with:
          path: bin/steps
          key: explore-${{ github.run_id }}
