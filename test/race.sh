#!/usr/bin/env bash
# The race detector where it can find something: in packages that start goroutines or are called by several. The state
# machines, parsers and tables have none, by rule or by nature, and would only take several times as long. Of the suites on
# whole clusters and stores one test for each kind of worker and fault: what they add is how the packages meet, not more of the same.
# make race runs everything; make soak the suites below with new seeds.
set -euo pipefail
cd "$(dirname "$0")/.."

# Some fifty programs are linked. Go's own linker takes two thirds of the time that the C compiler's takes, and can where no package has C of its own, as Pebble's zstd has without
# the tag.
GOFLAGS="$(go env GOFLAGS) -tags=pebblegozstd '-ldflags=-w -linkmode=internal'"
export GOFLAGS

single='^cairn(/cluster/(netsim|rangestate|seal|sysstate|pki|metaclient)|/s3api/(awsjson|credentials|iamapi|kmsapi|lifecycle|miniopolicy|notification|policy|query|s3err|s3xml|sigv4|website)|/server/(config|importer/carry|status|textfile|traces)|/server/target/(aws|catalog|kafka|kinds|nats|postgres|redis|webhook)|/storage/(checksum|compress|erasure|extent|placement|storagetest|vfsx)|/cmd/cairn(/cli|-minio)?|/test/(bubble|conditions|layering|linear|linear/s3store|ports|secrets|seed|torture|compose|e2e|scale|harness|checker|brokers|bench|durability))$'
stores='^cairn/(cluster/controller|server/events|test/(background|backup|crash|disasters|events|failover|imports|netcluster/cores|sites|splits|store))$'
mapfile -t packages < <(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | grep . | grep -vE "$single" | grep -vE "$stores")

# Random histories, and what waits for a silent node, go through the same code as the tests beside them, and take longest. What one goroutine
# works out has no races.
histories='SplitsAndPowerCuts|LinearizableWithLeases|RandomChurn|SureTime|CrashInInstall|PowerCutsAtStart|SeveralChunks|Crashes|RestoreOnRangestate'
silent='SilentNodeCostsLittle|MachinesVanishAndReturnElsewhere|NodeDiesDuringPut'
alone='Ranges|NothingMoves|Passwords|NewPasswords|DamagedPasswords'
go test -race -timeout 15m ./test/crash -run '^TestPowerCuts$' -crash.rounds=1
CAIRN_SEEDS=1 go test -race -timeout 15m ./test/disasters
go test -race -timeout 15m ./cluster/controller ./test/background ./test/failover ./test/imports ./test/netcluster/cores ./test/sites ./test/splits ./test/store -run "^Test($(
  tr '\n' '|' <<'TESTS' | sed 's/|$//'
SixNodes
NodeLeaves
DriveReplacedOnNode
HungDrive
RottenMetadataIsReplaced
JoinService
GarbageGoes
SlowRead
RepairRows
Orphans
VerifyBesideClients
LifecycleCrash
RestoreFaults
EventsOutliveNodes
ManyRanges
OneConditionalWriterWins
DeleteBucketAgainstWriters
TwoGateways
EveryKindOfVersion
Outage
PlainOutage
PlainLargeVersionBlocksNothing
ForcedFailoverOfStore
InterruptedMove
ClientsKeepWorking
UncopiedVersions
DifferencesAreReported
TESTS
))\$"
go test -race -timeout 15m -skip "^Test($histories|$silent|$alone)\$" "${packages[@]}"
