# make help lists the targets.
GO ?= go
# A limit, so that a test that hangs fails.
TEST_TIMEOUT ?= 20m
E2E_TIMEOUT ?= 60m
# A target that names tests must not skip them. Only the targets of the lower tiers set another value (test/testkit/tier).
export CAIRN_TIER = release

.PHONY: help
help: ## this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

.PHONY: build
build: ## bin/cairn
	$(GO) build -trimpath -o bin/cairn ./cmd/cairn

.PHONY: dist
dist: ## the files of a release in bin/dist: binaries, packages, images, checksums (docs/install.md)
	cd packaging && $(GO) run . --out ../bin/dist $(ARGS)

.PHONY: dist-minio
dist-minio: ## the image cairn-minio for this machine's architecture, as an archive in bin (needs Docker; docs/minio-image.md)
	docker build --target cairn-minio --label org.opencontainers.image.revision=$$(git describe --always --dirty) -t cairn-minio .
	mkdir -p bin && docker save -o bin/cairn-minio-image.tar cairn-minio

.PHONY: run
run: ## a server on 127.0.0.1:9000, data in ./data
	$(GO) run ./cmd/cairn server $(ARGS)

.PHONY: test
test: ## first tier: package tests and a smoke test for each feature (only Go is needed)
	CAIRN_TIER= $(GO) test -timeout $(TEST_TIMEOUT) ./...

.PHONY: test-integration
test-integration: ## the first tier, the fault suites and the model (only Go is needed)
	CAIRN_TIER=integration $(GO) test -timeout $(TEST_TIMEOUT) ./...

.PHONY: test-e2e
test-e2e: ## real clients, documented commands, kills, and the upgrade from the last release (make tools; run it on an idle machine)
	CAIRN_TIER=integration CAIRN_RELEASES=last CAIRN_E2E_ROUNDS=6 $(GO) test -tags e2e -count=1 -timeout $(E2E_TIMEOUT) -v ./test/e2e $(ARGS)

.PHONY: test-race
test-race: ## the race detector on the first tier of the packages with the most concurrency
	CAIRN_TIER= $(GO) test -race -timeout $(TEST_TIMEOUT) ./cluster/multiraft ./cluster/rpc ./server/events/delivery ./storage/chunkio ./storage/drive ./storage/shardrpc

.PHONY: release-check
release-check: ## every tier and the long runs, one after another, for hours (as root; needs Docker; make tools)
	$(MAKE) -j1 lint staticcheck
	$(GO) test -count=1 -timeout 60m ./...
	$(MAKE) -j1 unencrypted e2e brokers compose install-test race many long
	test/scripts/fuzz.sh
	LONG=0 test/scripts/soak.sh
	$(MAKE) -j1 sites safeguards model model-restores vulnerable

.PHONY: model
model: ## explore the model of the whole store with new seeds for MINUTES (30)
	CAIRN_TIER=release $(GO) test -count=1 -timeout 0 -v -run '^TestExplore$$' ./test/model -model.for $${MINUTES:-30}m $(ARGS)

.PHONY: model-restores
model-restores: ## restore buckets of the model to a thousand random times, and count what happened in between
	$(GO) test -count=1 -timeout 0 -v -run '^TestThousandRestores' ./test/model $(ARGS)

.PHONY: unencrypted
unencrypted: ## the suites with whole stores again, without encryption
	CAIRN_TIER=integration CAIRN_TEST_UNENCRYPTED=1 $(GO) test -count=1 -timeout $(TEST_TIMEOUT) ./test/...

.PHONY: race
race: ## all tests that need only Go, with the race detector
	$(GO) test -race -timeout 120m ./...

.PHONY: long
long: ## longer repetitions: more power cuts, more faults, more comparisons with the model
	test/scripts/long.sh

.PHONY: soak
soak: ## make long and make race, then the random suites with new seeds until MINUTES (30) are over or one fails
	test/scripts/soak.sh

.PHONY: fuzz
fuzz: ## every fuzz target for a minute
	FUZZTIME=60s test/scripts/fuzz.sh

.PHONY: many
many: ## a key with 100,000 versions, a restart of a store with many objects
	test/scripts/many.sh

.PHONY: scale
scale: ## a store that grows to 100 million objects, for two hours or until the disk is nearly full (ARGS="-grow-for 10m")
	$(GO) test -tags scale -count=1 -timeout 0 -v -run '^TestGrowth$$' ./test/release/scale $(ARGS)

.PHONY: scale-more
scale-more: ## a restart with 10 million objects, lifecycle rules for a million (some GiB of disk, long)
	$(GO) test -tags scale -count=1 -timeout 120m -v -skip '^TestGrowth$$' ./test/release/scale

.PHONY: durability
durability: ## a store of 3,600 drives, simulated: data movement, repair time and the probability of data loss (test/bench/README.md)
	$(GO) run ./test/bench/durability $(ARGS)

.PHONY: e2e
e2e: ## all end-to-end tests: also brokers, lost zones and older releases (as root; make tools)
	$(GO) test -tags e2e -count=1 -timeout $(E2E_TIMEOUT) -v ./test/e2e

.PHONY: pictures
pictures: ## regenerate the pictures of the console in docs
	CAIRN_E2E_DOCS=1 $(GO) test -tags e2e -count=1 -timeout 20m -v -run '^TestConsole' ./test/e2e

.PHONY: screenshots
screenshots: ## every page of the console in both themes and three widths, in bin/screenshots
	mkdir -p bin/screenshots
	CAIRN_E2E_PICTURES=$(CURDIR)/bin/screenshots $(GO) test -tags 'e2e long' -count=1 -timeout 20m -run '^TestConsolePagesFitEveryScreen$$' ./test/e2e

.PHONY: e2e-console
e2e-console: ## the web console in Chromium (make tools)
	$(GO) test -tags e2e -count=1 -timeout $(E2E_TIMEOUT) -v -run '^TestConsole' ./test/e2e

.PHONY: e2e-cluster
e2e-cluster: ## clusters of processes: zones stopped and cut off, kills, histories
	$(GO) test -tags e2e -count=1 -timeout $(E2E_TIMEOUT) -v -run '^TestCluster' ./test/e2e

.PHONY: torture
torture: ## 15 minutes of clients while nodes and drives come, go and fail, as root in network namespaces; growing, shrinking (make e2e makes each change once)
	CAIRN_TORTURE=$${CAIRN_TORTURE:-15m} $(GO) test -tags e2e -count=1 -timeout 90m -v -run '^(TestTorture|TestGrowAndShrink|TestDocsResizingCommandsWork|TestEmptiedDrive)$$' ./test/e2e

.PHONY: moving-load
moving-load: ## a load moves through many prefixes of six simulated nodes, and the work of each node is counted (CI runs a short version)
	$(GO) test -count=$${CAIRN_ROUNDS:-3} -timeout $(E2E_TIMEOUT) -v -run '^(TestRangesFollowAMovingLoad|TestWorkIsEven)$$' ./test/integration/cores -load.prefixes 12

.PHONY: sites
sites: ## replication: two clusters with a bad link and killed leaders, random histories of sites, and each rule removed in turn (CI runs short versions)
	CAIRN_SEEDS=$${CAIRN_SEEDS:-5} CAIRN_ROUNDS=$${CAIRN_ROUNDS:-3} $(GO) test -count=1 -timeout $(E2E_TIMEOUT) -v ./test/integration/sites ./test/integration/failover
	$(GO) test -count=1 -run '^TestSitesConverge$$' ./cluster/rangestate -meshes 200
	test/integration/sites/rules.sh

.PHONY: safeguards
safeguards: ## each safeguard against data loss removed in turn: its test must fail (CI only checks that the script fits the code)
	test/scripts/safeguards.sh

.PHONY: upgrade
upgrade: ## from the released binary to this one and back, with traffic; all released features must remain
	$(GO) test -tags e2e -count=1 -timeout $(E2E_TIMEOUT) -v -run 'Upgrade|Release' ./test/e2e

.PHONY: e2e-long
e2e-long: ## the same with 100 kills and objects of 5 GiB (as root; 30 GiB of free disk)
	CAIRN_E2E_ROUNDS=$${CAIRN_E2E_ROUNDS:-100} $(GO) test -tags 'e2e long' -count=1 -timeout 120m -v ./test/e2e

.PHONY: compose
compose: ## compose.yaml with real containers, zones cut off and stopped (needs Docker)
	test/release/compose/base.sh local
	$(GO) test -tags compose -count=1 -timeout $(E2E_TIMEOUT) -v ./test/release/compose

.PHONY: dropin
dropin: ## the image cairn-minio with service definitions that were written for MinIO (needs Docker on Linux)
	test/release/dropin/base.sh
	docker build -q --target cairn-minio -t cairn-minio .
	$(GO) test -tags compose -count=1 -timeout $(E2E_TIMEOUT) -parallel 3 -v ./test/release/dropin $(ARGS)

.PHONY: install-test
install-test: ## make dist twice, the package on a clean Debian, a short year, the manifests for Kubernetes (as root; needs Docker; make tools)
	cd packaging && $(GO) test ./...
	CAIRN_YEAR=$${CAIRN_YEAR:-short} $(GO) test -tags dist -count=1 -timeout 25m -v ./test/release/dist # the first time it creates a Debian root

.PHONY: year
year: ## a year of three servers from the package, in minutes: disks, machines, power, addresses, keys, releases (as root; needs Docker)
	CAIRN_YEAR=long $(GO) test -tags dist -count=1 -timeout 60m -v -run '^TestInstall$$/^year$$' ./test/release/dist

.PHONY: docs-servers
docs-servers: ## the manual's commands that start a server: from the archive, as an image, as a cluster (as root; needs Docker)
	$(GO) test -tags 'dist long' -count=1 -timeout 30m -v -run '^TestDocsServerCommandsWork$$' ./test/release/dist

.PHONY: kubernetes
kubernetes: ## the manual's helm and kubectl commands on a real Kubernetes in containers (as root; needs Docker; KUBERNETES names a directory with its binaries)
	@test -d "$$KUBERNETES" || { echo "set KUBERNETES to a directory with kube-apiserver, kube-controller-manager, kube-scheduler, kubelet, kube-proxy and kubectl of Kubernetes 1.35, etcd, coredns and helm"; exit 1; }
	KUBERNETES=$$(realpath "$$KUBERNETES") $(GO) test -tags 'dist long' -count=1 -timeout 90m -v -run '^TestDocsKubernetesCommandsWork$$' ./test/release/dist

.PHONY: brokers
brokers: ## event targets with a real RabbitMQ and PostgreSQL (test/scripts/tools.sh brokers installs them)
	$(GO) test -tags brokers -count=1 -timeout $(TEST_TIMEOUT) ./server/events/target/...
	$(GO) test -tags e2e -count=1 -timeout $(TEST_TIMEOUT) -run '^TestEventTargets$$' ./test/e2e

.PHONY: openbao
openbao: ## keys in your own Vault or OpenBao (BAO=its binary), which is killed under load; the manual's commands for it
	$(GO) test -tags 'e2e stores' -count=1 -timeout $(TEST_TIMEOUT) -v -run '^Test(Vault|DocsVaultCommandsWork)$$' ./test/e2e

.PHONY: sites-s3
sites-s3: ## replication to MinIO and a Versity gateway (MINIO and VERSITY name their binaries)
	@test -x "$$MINIO" -a -x "$$VERSITY" || { echo "set MINIO to the path of a minio binary, and VERSITY to that of versitygw"; exit 1; }
	$(GO) test -tags stores -count=1 -timeout $(TEST_TIMEOUT) -v -run '^TestReplicationReachesMinIOAndVersity$$' ./test/integration/sites

.PHONY: originals
originals: ## the scripts that test the image cairn-minio, with the original programs (MINIO and MC name their binaries)
	$(GO) test -tags stores -count=1 -timeout $(TEST_TIMEOUT) -run '^TestOriginalMinIOAndMCGiveTheExpectedResults$$' ./cmd/cairn-minio

.PHONY: migration
migration: ## imports with many random faults, and from a real MinIO with CAIRN_OBJECTS (a million) small objects (MINIO and MC name its binaries)
	CAIRN_SEEDS=$${CAIRN_SEEDS:-20} CAIRN_VERSIONS=$${CAIRN_VERSIONS:-1000000} $(GO) test -count=1 -timeout $(E2E_TIMEOUT) ./test/integration/imports
	CAIRN_OBJECTS=$${CAIRN_OBJECTS:-1000000} MINIO_HOST=192.0.2.1 unshare -rn sh -c 'ip link set lo up && ip address add $$MINIO_HOST/32 dev lo && exec "$$@"' - \
		$(GO) test -tags stores -count=1 -timeout 120m -v -run '^TestMinIO(MigrationSurvivesKills|ImportCanBeCanceled|Speed)$$' ./test/integration/imports

.PHONY: import-witness
import-witness: ## imports from a real MinIO and Versity gateway with restarts behind a proxy, checked with boto3 (MINIO and VERSITYGW name the binaries)
	$(GO) test -tags stores -count=1 -timeout $(E2E_TIMEOUT) -v -run '^TestIndependentScriptConfirmsImports$$' ./test/integration/imports

.PHONY: import-users
import-users: ## users and bucket settings of a real MinIO, with the same requests to both stores, CAIRN_PAIRS (2,000) of them random (as root; MINIO and MC name its binaries)
	$(GO) test -tags stores -count=1 -timeout $(TEST_TIMEOUT) -v -run '^Test(ImportedUsersKeepTheirAccessOfMinIO|RandomPoliciesAllowNoMoreThanInMinIO)$$' ./server/migration/settings
	$(GO) test -tags 'e2e stores' -count=1 -timeout $(TEST_TIMEOUT) -v -run '^TestImportKeepsTheKeysOfMinIOsDirectoryUsers$$' ./test/e2e

.PHONY: conformance
conformance: ## the public Ceph S3 suite with AWS's responses against one process (S3TESTS=a checkout of it; AWS=0: with its own)
	test/release/conformance/run.sh

.PHONY: minio-go
minio-go: ## minio-go's functional tests against --compat minio (MINIO_GO=a checkout of it)
	test/release/miniogo/run.sh

.PHONY: bench
bench: ## the default configuration and one without encryption, compared with MinIO (MINIO=binary) or the last release
	test/bench/bench.sh

.PHONY: bench-disks
bench-disks: ## cairn and MinIO (MINIO=binary) on simulated hard disks; needs root. ARGS=--help lists the variables
	$(GO) run ./test/bench/disks $(ARGS)

.PHONY: bench-micro
bench-micro: ## small benchmarks of the hot path compared with the last release
	test/bench/micro.sh

.PHONY: lint
lint: vet ## gofmt, vet, layering
	$(GO) test -count=1 ./test/layering

.PHONY: vet
vet: ## gofmt and vet
	@test -z "$$(gofmt -l cmd server storage cluster s3api proto test packaging)" || { gofmt -l cmd server storage cluster s3api proto test packaging; exit 1; }
	$(GO) vet -tags 'e2e long scale compose brokers dist stores' ./...

.PHONY: staticcheck
staticcheck: ## staticcheck on everything that is new, tests included
	test/scripts/staticcheck.sh

.PHONY: vulnerable
vulnerable: ## known vulnerabilities that the binary can reach (govulncheck)
	test/scripts/vulnerable.sh

.PHONY: fmt
fmt: ## gofmt everything
	gofmt -w cmd server storage cluster s3api test packaging

.PHONY: tools
tools: ## install the tools for make race, make e2e and make brokers (Debian, Ubuntu)
	test/scripts/tools.sh
