// Package layering checks the structure of the code: the permitted imports of each package, and
// some rules that a compiler does not know. The rules are tests.
package layering

// layers returns the folders from the top down. A package imports only from its own folder and from those below it.
func layers() []string {
	return []string{"cmd", "server", "s3api", "cluster", "storage", "storage/base", "proto"}
}

// foldersMax limits the folders with code on one level, so that a reader sees them at a glance.
const foldersMax = 14

// libraries says which packages may import a library, so that a
// choice of library stays in one place. A library without an entry is free.
func libraries() map[string][]string {
	return map[string][]string{
		"net/http": {
			"s3api",
			"s3api/client",
			"s3api/wire/routing",
			"s3api/auth/sigv4",
			"s3api/wire/s3err",
			"s3api/wire/s3xml",
			"s3api/wire/query",
			"s3api/wire/awsjson",
			"s3api/auth/sts",
			"s3api/minio/minioapi",
			"server",
			"server/admin",
			"server/netutil/forwarded",
			"server/replication/site",
			"server/migration/importer",
			"server/migration/settings",
			"server/replication/s3dest",
			"server/recovery/offsite/repository",
			"server/console",
			"server/monitoring/metrics",
			"server/events/target/aws",
			"server/events/target/webhook",
			"server/events/target/mail",
			"server/keys/keyservice",
			"server/monitoring/traces",
			"cmd/cairn/cli",
			"cmd/cairn-minio/client",
			"cmd/cairn-minio/curl",
			"cmd/cairn-minio/mc",
		},
		"github.com/hashicorp/raft":        {"cluster/raft/multiraft", "cluster/raft/raftlog", "cluster/raft/raftrpc"},
		"github.com/alecthomas/kong":       {"server/config", "cmd/cairn/cli"},
		"github.com/go-ldap/ldap":          {"s3api/auth/directory"},
		"github.com/goccy/go-yaml":         {"server/config", "cmd/cairn/apply"},
		"github.com/prometheus":            {"server/monitoring/metrics", "server"},
		"github.com/klauspost/reedsolomon": {"storage/codec/erasure"},
		"github.com/klauspost/compress": {
			"storage/chunkio/compress", "s3api", "server/recovery/backup", "server/recovery/offsite/repository", "server/monitoring/audit",
		},
		"github.com/aws/aws-sdk-go-v2": {"server/events/target/aws", "server/keys/keyservice"},
		"google.golang.org/grpc": {
			"cluster/net/rpc", "cluster/raft/raftrpc", "cluster/meta/metarpc", "cluster/controller", "cluster/net/shardrpc", "cluster/net/pinrpc",
			"server/core",
		},
		"github.com/nats-io":                 {"server/events/target/nats"},
		"github.com/nats-io/nats-server":     {}, // tests start it as a process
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
		"unsafe":                             {"storage/drive/vfsx"}, // for go:linkname, and for system calls without a wrapper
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
