# make lint runs golangci-lint with this configuration. gofmt and go vet check all files in their own step.
version: "2"

run:
  build-tags: [integration, e2e, long, scale, compose, brokers, dist, stores]

issues:
  # Only lines that are newer than release 0.5.0 count. Correct an older line when you change it.
  new-from-rev: e1c92df0
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: none
  enable:
    - funlen
    - gochecknoinits
    - gocritic
    - ineffassign
    - lll
    - staticcheck
    - unused
  settings:
    funlen: # generous, because a longer function reads better than wide lines and tiny methods
      lines: 150
      statements: -1
    gocritic: # only the project's own rule: a condition that mixes && and || needs parentheses or named parts
      disable-all: true
      enabled-checks: [ruleguard]
      settings:
        ruleguard:
          rules: ${base-path}/test/layering/ruleguard.go
          failOn: all # otherwise, a rule that does not load is skipped
    lll:
      line-length: 140
    staticcheck: # the defaults of the command staticcheck
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      - path: _test\.go$
        linters: [funlen]
