# The checks are in .ci/steps and .ci/searches. Each of their steps is also a target.
GO ?= go
export CGO_ENABLED = 0
STEPS := $(sort $(shell awk '$$1 == "step" { print $$2; sub("/.*", "", $$2); print $$2 }' .ci/steps .ci/searches))
.PHONY: $(STEPS) $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile)

help: ## this list
	@grep -E '^[a-z0-9-]+:.*##' Makefile | sed -E 's/:.*## /\t/' | expand -t 18
	@printf '\nSteps: %s\n' '$(STEPS)' | fold -s -w 120

$(STEPS):
	.ci/run $@

build: ## bin/cairn
	$(GO) build -trimpath -o bin/cairn ./cmd/cairn

run: ## a server on 127.0.0.1:9000, data in ./data
	$(GO) run ./cmd/cairn server $(ARGS)

dist: ## the files of a release in bin/dist: binaries, packages, images, checksums (docs/start/install.md)
	cd packaging && $(GO) run . --out ../bin/dist $(ARGS)

dist-minio: ## the image cairn-minio for this machine's architecture, as an archive in bin (needs Docker)
	docker build --target cairn-minio --label org.opencontainers.image.revision=$$(git describe --always --dirty) -t cairn-minio .
	mkdir -p bin && docker save -o bin/cairn-minio-image.tar cairn-minio

tools: ## install the tools of all tests (Debian, Ubuntu)
	test/scripts/tools.sh

check: ## the packages and suites that your changed files can reach; ARGS names other paths
	.ci/run check $(ARGS)

test: first-tier ## package tests and a smoke test for each feature

lint: ## gofmt and vet, and golangci-lint on new lines

release-check: ## what one commit must pass before a release (as root; needs Docker)
	.ci/run release

explore: ## search for new faults for MINUTES (30), continuing where the last run ended
	.ci/run explore

model: ## explore the model of the whole store with new seeds for MINUTES (30)
	CAIRN_TIER=release CAIRN_SEED=$${CAIRN_SEED:-random} $(GO) test -tags integration -trimpath -count=1 -timeout 0 -v -run '^TestExplore$$' ./test/model -model.for $${MINUTES:-30}m $(ARGS)

offsite-trial: build ## try a real provider with a scratch store (docs/guides/offsite-trial.md). ARGS=--help lists the flags
	$(GO) run ./test/release/trial $(ARGS)

pictures: ## regenerate the pictures of the console in docs
	CAIRN_E2E_DOCS=1 .ci/run e2e/console

screenshots: ## every page of the console in both themes and three widths, in bin/screenshots
	mkdir -p bin/screenshots && CAIRN_E2E_PICTURES=$(CURDIR)/bin/screenshots .ci/run e2e/screens

bench: build ## cairn compared with MinIO (MINIO=binary) or the last release; needs root. ARGS=--help lists the flags
	$(if $(MINIO),,test/bench/last.sh $(or $(LAST),363dac9b) go build -trimpath -o $(CURDIR)/bin/cairn-last ./cmd/cairn)
	$(GO) run ./test/bench/compare run --cairn bin/cairn --peer $(or $(MINIO),bin/cairn-last) $(ARGS)

bench-disks: ## cairn and MinIO (MINIO=binary) on simulated hard disks; needs root. ARGS=--help lists the variables
	$(GO) run ./test/bench/disks $(ARGS)

bench-links: build ## cairn and MinIO (MINIO=binary) with slow links between zones; needs root. ARGS=--help lists the variables
	$(GO) run ./test/bench/links $(ARGS)

bench-micro: ## small benchmarks of the hot path compared with the last release
	test/bench/micro.sh

durability: ## a simulated store of 3,600 drives: data movement, repair time and the probability of data loss
	$(GO) run ./test/bench/durability $(ARGS)
