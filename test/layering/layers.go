// Package layering checks the structure of the code: the permitted imports of each package, and
// some rules that a compiler does not know. The rules are tests. The table of layers is in this
// file, because readers look for it.
package layering

// layers is the order of cairn's packages: a package imports only packages of
// lower layers (tests may import anything). Packages of one layer do not know
// each other; where some do, the layer is divided by letters.
//
// A new package must be entered here.
func layers() map[string]string {
	return map[string]string{
		// 0: words.
		"proto/metapb":       "0a",
		"proto/nodepb":       "0b",
		"proto/sitepb":       "0b",
		"storage/base/errs":  "0a",
		"storage/base/pulse": "0a",
		"storage/base/retry": "0a",
		"storage/base/syncx": "0a",
		"storage":            "0b",
		"cluster":            "0c",
		// 1: pure functions and small data structures.
		"storage/codec/checksum":               "1a",
		"storage/codec/widegcm":                "1a",
		"storage/codec/erasure":                "1b",
		"storage/chunkio/pins":                 "1b",
		"cluster/controller/generation":        "1a",
		"storage/codec/seal":                   "1a",
		"cluster/controller/situation":         "1b",
		"cluster/net/pki":                      "1b",
		"storage/placement":                    "1b",
		"s3api/auth/policy":                    "1b",
		"s3api/wire/routing":                   "1a",
		"s3api/rules/limit":                    "1a",
		"s3api/auth/sigv4":                     "1b",
		"s3api/minio/miniocrypt":               "1a",
		"s3api/wire/s3xml":                     "1b",
		"s3api/wire/s3err":                     "1b",
		"s3api/rules/lifecycle":                "1b",
		"s3api/client":                         "1c",
		"s3api/minio/miniolifecycle":           "1c",
		"s3api/rules/website":                  "1c",
		"cluster/meta/rangestate/notification": "1b",
		"cluster/meta/rangestate/replication":  "1c",
		"server/status":                        "1b",
		"server/events/target":                 "1b",
		"storage/base/terminal":                "1a",
		"storage/base/textfile":                "1a",
		"server/migration/detect":              "1a",
		"server/status/conditions":             "1c",
		"cluster/net/links":                    "1c",
		"cluster/plan/loss":                    "1c",
		"cluster/plan":                         "1d",
		// 2: the local disk, and the state machines.
		"storage/drive/vfsx":              "2a",
		"storage/base/worker":             "2a",
		"cluster/net/netsim":              "2a",
		"storage/repair/walker":           "2b",
		"storage/drive/aside":             "2b",
		"storage/drive/mirrored":          "2b",
		"storage/drive/extent":            "2b",
		"server/monitoring/audit/journal": "2b",
		"storage/drive":                   "2c",
		"cluster/raft/raftlog":            "2c",
		"cluster/meta/rangestate":         "2c",
		"cluster/meta/sysstate":           "2c",
		// 3: consensus.
		"cluster/net/rpc":        "3a",
		"cluster/raft/multiraft": "3b",
		"cluster/raft/raftrpc":   "3c",
		// 4: the client side of the two planes.
		"cluster/meta/metarpc":     "4a",
		"cluster/net/shardrpc":     "4a",
		"cluster/net/pinrpc":       "4a",
		"cluster/meta/metaclient":  "4b",
		"storage/chunkio":          "4a",
		"storage/chunkio/crypt":    "4b",
		"storage/chunkio/compress": "4b",
		"storage/chunkio/rewrite":  "4c",
		"storage/drive/salvage":    "4c",
		// 5: what S3 means.
		"s3api/objects":      "5a",
		"s3api/objects/rows": "5a",
		"s3api/auth/iam":     "5b",
		"s3api/wire/query":   "5b",
		"s3api/wire/awsjson": "5c",
		"s3api/kms":          "5c",
		// MinIO's users in IAM
		"s3api/minio/miniopolicy": "5c",
		// who asks
		"s3api/auth/credentials": "5c",
		"s3api/auth/directory":   "5d",
		"s3api/auth/ruleauth":    "5d",
		// 6: work in the background; no worker knows another, only the runner.
		"server/replication/site":      "6a",
		"server/replication/replicate": "6b",
		"server/replication/failover":  "6c",
		"storage/repair/garbage":       "6b",
		"storage/repair":               "6b",
		"server/recovery/verify":       "6b",
		"server/recovery/backup":       "6b",
		"server/lifecycle":             "6b",
		"server/limits/usage":          "6b",
		"server/recovery/history":      "6b",
		"server/keys/encrypt":          "6b",
		"cluster/controller":           "6b",
		"cluster/meta/splitter":        "6b",
		"server/limits/ratelimit":      "6b",
		"cluster/meta/balancer":        "6b",
		"server/events/delivery":       "6b",
		"server/console/links":         "6b",
		"server/monitoring/smart":      "6b",
		"server/limits/quota":          "6b",
		// users and settings of another store
		"server/migration/settings": "6b",
		// kinds of destinations
		"server/replication/s3dest": "6c",
		// and what builds on them
		"server/migration/importer": "6d",
		// 7: faces.
		"s3api":                     "7",
		"s3api/minio/minioapi":      "6a", // below s3api, which passes its calls on
		"s3api/auth/iamapi":         "7b",
		"s3api/auth/sts":            "7b",
		"s3api/kms/kmsapi":          "7b",
		"server/config":             "7",
		"server/monitoring/metrics": "7",
		"server/admin":              "7",
		"server/netutil/tlsreload":  "7",
		"server/keys/keyservice":    "7",
		"server/netutil/conns":      "7",
		"server/netutil/forwarded":  "7",
		"server/status/alarms":      "7",
		"server/console":            "7",
		"server/monitoring/traces":  "7",
		// Destinations of events, which know none of the others.
		"server/netutil/dialtls":        "6a",
		"server/events/target/kafka":    "7",
		"server/events/target/mail":     "7",
		"server/events/target/nats":     "7",
		"server/events/target/redis":    "7",
		"server/events/target/webhook":  "7",
		"server/events/target/amqp":     "7",
		"server/events/target/aws":      "7",
		"server/events/target/mqtt":     "7",
		"server/events/target/postgres": "7",
		// 8: where all is put together.
		"server/events/target/catalog": "8a", // destinations of events, by kind
		"server/events/target/kinds":   "8b", // all of them, with their client libraries
		"server/status/overview":       "8a",
		"server/monitoring/doctor":     "8a",
		"server/status/collect":        "8c",
		"server/monitoring/livetrace":  "8c",
		"server/events":                "8b",
		"server/monitoring/audit":      "8b",
		"server/keys/escrow":           "8b",
		"server/lifecycle/reports":     "8b",
		"server/limits":                "8b",
		"server/recovery/checker":      "8b",
		"server/recovery":              "8c",
		"server/keys":                  "8c",
		"server/replication":           "8c",
		"server/core":                  "8d",
		"server":                       "8f",
		// a client of the APIs
		"cmd/cairn/apply": "8g",
		// 9: the binary.
		"cmd/cairn/cli": "9a",
		"cmd/cairn":     "9b",
		// the commands of the image cairn-minio
		"cmd/cairn-minio/cmdline": "9a",
		"cmd/cairn-minio/client":  "9a",
		"cmd/cairn-minio/curl":    "9b",
		"cmd/cairn-minio/mc":      "9b",
		"cmd/cairn-minio/minio":   "9b",
		"cmd/cairn-minio":         "9c",
	}
}

// libraries says which layers and packages may import a library, so that a
// choice of library stays in one place. A library without an entry is free.
func libraries() map[string][]string {
	return map[string][]string{
		"net/http": {
			"s3api", "s3api/client", "s3api/wire/routing", "s3api/auth/sigv4", "s3api/wire/s3err", "s3api/wire/s3xml", "s3api/wire/query", "s3api/wire/awsjson",
			"s3api/auth/sts", "s3api/minio/minioapi", "server", "server/admin", "server/netutil/forwarded", "server/replication/site",
			"server/migration/importer", "server/migration/settings", "server/replication/s3dest", "server/console",
			"server/monitoring/metrics", "server/events/target/aws", "server/events/target/webhook", "server/events/target/mail",
			"server/keys/keyservice", "server/monitoring/traces", "cmd/cairn/cli", "cmd/cairn-minio/client", "cmd/cairn-minio/curl",
			"cmd/cairn-minio/mc",
		},
		"github.com/hashicorp/raft":          {"cluster/raft/multiraft", "cluster/raft/raftlog", "cluster/raft/raftrpc"},
		"github.com/alecthomas/kong":         {"server/config", "cmd/cairn/cli"},
		"github.com/go-ldap/ldap":            {"s3api/auth/directory"},
		"github.com/goccy/go-yaml":           {"server/config", "cmd/cairn/apply"},
		"github.com/prometheus":              {"server/monitoring/metrics", "server"},
		"github.com/klauspost/reedsolomon":   {"storage/codec/erasure"},
		"github.com/klauspost/compress":      {"storage/chunkio/compress", "s3api", "server/recovery/backup", "server/monitoring/audit"},
		"github.com/aws/aws-sdk-go-v2":       {"server/events/target/aws", "server/keys/keyservice"},
		"google.golang.org/grpc":             {"cluster/net/rpc", "cluster/raft/raftrpc", "cluster/meta/metarpc", "cluster/controller", "cluster/net/shardrpc", "cluster/net/pinrpc", "server/core"},
		"github.com/nats-io":                 {"server/events/target/nats"},
		"github.com/nats-io/nats-server":     {}, // for tests
		"github.com/twmb/franz-go":           {"server/events/target/kafka"},
		"github.com/twmb/franz-go/pkg/kfake": {}, // for tests
		"github.com/gomodule/redigo":         {"server/events/target/redis"},
		"github.com/redis/go-redis":          {}, // 7 MB of the binary for what redigo does, too
		"github.com/alicebob/miniredis":      {}, // for tests
		"github.com/eclipse/paho.golang":     {"server/events/target/mqtt"},
		"github.com/jackc/pgx":               {"server/events/target/postgres"},
		"github.com/rabbitmq/amqp091-go":     {"server/events/target/amqp"},
		"github.com/mochi-mqtt/server":       {},
		"testing":                            {},
		"log":                                {"cluster/raft/multiraft"}, // hashicorp/raft asks for one
		"flag":                               {},
		"unsafe":                             {"storage/drive/vfsx"}, // go:linkname needs it, in blocking_linux.go
		"encoding/gob":                       {},
		"github.com/stretchr/testify":        {},
		"github.com/anishathalye/porcupine":  {},
		"pgregory.net/rapid":                 {},
	}
}

// pure lists packages that must not use clocks, chance, the network or consensus, and start no goroutines. Replicas
// replay the commands of the state machines, and must come to the same state. Decisions about placement depend only on
// the topology, so that they can be tested without a cluster.
func pure() []string {
	return []string{"cluster/plan", "cluster/meta/rangestate", "cluster/meta/sysstate"}
}

// globals may be package-level state, each for a reason: "package.name".
func globals() map[string]string {
	return map[string]string{}
}
