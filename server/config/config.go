// Package config contains all settings of an operator, with defaults and checks.
//
// The fields of Config have the tags of the command-line library (kong). The name of a flag is also
// the key in the configuration file and, in upper case with underscores and the prefix CAIRN_, the
// variable. The flag has the highest priority, then the variable, the file and the default. Options
// gives the parser the values to which the tags refer. Complete ends the reading and checks the
// result.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/cluster/controller"
)

// Limits of the configuration itself.
const (
	ZonesMax        = 26  // zones simulated below the data directory: named a to z
	DrivesMax       = 256 // drives of one process
	AccountsMax     = 1000
	BucketGaugesMax = 100_000
	SecretMin       = 8 // characters of a secret key
	LifecycleDayMin = time.Second
	RestoreTimeMin  = time.Millisecond
	RestoreTimeMax  = 48 * time.Hour
	EventsKeptMin   = time.Second
	EventsKeptMax   = 366 * 24 * time.Hour
	ReserveAuto     = 1 << 30
	reserveShare    = 20 // automatic reserve: at most 1/20 of the file system
)

// Config is the configuration of one process. Read it after Complete and do not change it.
type Config struct {
	File FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" group:"start" help:"Configuration file (YAML). Its keys are the names of these flags; unknown keys are an error."`

	Apply string `name:"apply" env:"CAIRN_APPLY" placeholder:"FILE" group:"start" help:"After each start, set up the buckets, users and policies of this file, like 'cairn apply'."`

	DataDir string `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" group:"start" help:"Directory for credentials.json and, without --drive, for the drives (default ${data_dir}). Created if missing."`
	Listen  string `name:"listen" short:"l" env:"CAIRN_LISTEN" default:"${listen}" placeholder:"HOST:PORT" group:"start" help:"Address of the S3 API (default ${listen}). Use :9000 to listen on all interfaces."`

	AdminListen string `name:"admin-listen" env:"CAIRN_ADMIN_LISTEN" default:"${admin_listen}" placeholder:"HOST:PORT" group:"start" help:"Address of the metrics, health checks and admin API, used by 'cairn status' (default ${admin_listen}). Without --admin-tls, keep it on a private network."`

	AdminTLS bool   `name:"admin-tls" env:"CAIRN_ADMIN_TLS" group:"start" help:"Use TLS at the admin address, with the certificate of --tls-cert. Health checks and metrics then need https:// too."`                                           //nolint:lll // a tag cannot be wrapped
	AdminCA  string `name:"admin-ca" env:"CAIRN_ADMIN_CA" placeholder:"FILE" group:"start" help:"The authority (PEM) that signed the certificates of --peers, unless they have this node's certificate. By default, the system's authorities."` //nolint:lll // a tag cannot be wrapped

	ConsoleListen string      `name:"console-listen" env:"CAIRN_CONSOLE_LISTEN" default:"${console_listen}" placeholder:"HOST:PORT|off" group:"start" help:"Address of the web console (default ${console_listen}); off disables it. If another process uses the default address, the server starts without a console. It uses TLS if S3 does."`
	ConsoleLogins []LoginSpec `name:"console-login" env:"CAIRN_CONSOLE_LOGIN" sep:";" placeholder:"issuer=URL,role=ARN" group:"start" help:"Allow users to sign in to the console through an identity provider (OpenID Connect), with the permissions of a role. First register the provider with 'aws iam create-open-id-connect-provider'. Optional: name=TEXT for the button, client=ID, scopes=profile+email+groups, and secret-file=FILE for the provider's client secret. Repeat it for more (in the variable, separate them with ';'). Use the same value on every node."`

	Zones         int         `name:"zones" env:"CAIRN_ZONES" default:"${zones}" placeholder:"N" group:"drives" help:"Number of simulated zones in the data directory: zone-a, zone-b and so on (default ${zones})."`
	DrivesPerZone int         `name:"drives-per-zone" env:"CAIRN_DRIVES_PER_ZONE" default:"${drives_per_zone}" placeholder:"N" group:"drives" help:"Number of drive directories in each zone: drive-1, drive-2 and so on (default ${drives_per_zone})."`
	Drives        []DriveSpec `name:"drive" env:"CAIRN_DRIVES" sep:";" placeholder:"path=DIR" group:"drives" help:"A drive: a directory on a file system of its own. Repeat it for each drive (in the variable, separate drives with ';'). Replaces --zones and --drives-per-zone. Optional, after commas: zone=NAME, the zone of a new drive in a single-node store (by default a in a new store, and later the store's only zone); label=ssd|hdd|cold, the type of the drive if cairn does not detect it correctly, or label=meta for a drive that holds only metadata. Key in the file: drives."`

	// The cluster: see cluster.go. All of it empty is a store of one process.
	Node             string   `name:"node" env:"CAIRN_NODE" placeholder:"NAME" group:"cluster" help:"This node's name, unique in the cluster and permanent. Without any flag of this section, cairn runs a single-node store."`
	Zone             string   `name:"zone" env:"CAIRN_ZONE" placeholder:"NAME" group:"cluster" help:"The zone of a new node and its drives. Not needed if all nodes are in one place. To change it later, use 'cairn cluster set-zone'."`
	Machine          string   `name:"machine" env:"CAIRN_MACHINE" placeholder:"NAME" group:"cluster" help:"The physical machine of this node. Nodes with the same name fail together. Without it, cairn recognizes containers of one host, but not virtual machines."`
	ClusterInit      bool     `name:"cluster-init" env:"CAIRN_CLUSTER_INIT" group:"cluster" help:"Create a new cluster with this as its first node. Prefer 'cairn cluster init', which cannot be left in the configuration. Has no effect after the node belongs to that cluster. Rejected if the node has other data, or if a node of a cluster calls it or responds at an address of --join."`
	Join             []string `name:"join" env:"CAIRN_JOIN" placeholder:"HOST:PORT,..." group:"cluster" help:"Cluster addresses of other nodes, for a cluster whose addresses have changed. A join token already contains them."` //nolint:lll // a tag cannot be wrapped
	JoinToken        string   `name:"join-token" env:"CAIRN_JOIN_TOKEN" placeholder:"TOKEN|@FILE" group:"cluster" help:"Join token from 'cairn cluster token' on an existing node, or @ and a file that contains it. Required only for the first start."`
	Peers            []string `name:"peers" env:"CAIRN_PEERS" placeholder:"HOST:PORT,..." group:"cluster" help:"Admin addresses of all nodes, including this one. A new node joins their cluster with the root credentials. A cluster is created only if all of them respond that they have none. Replaces --cluster-init and --join-token."`
	ClusterListen    string   `name:"cluster-listen" env:"CAIRN_CLUSTER_LISTEN" placeholder:"HOST:PORT" group:"cluster" help:"Address for connections from other nodes (:9002 in a cluster)."`
	ClusterAdvertise string   `name:"cluster-advertise" env:"CAIRN_CLUSTER_ADVERTISE" placeholder:"HOST:PORT" group:"cluster" help:"Address that other nodes use to reach this one, if it differs from the host name and the port of --cluster-listen."`
	ClusterPlaintext bool     `name:"cluster-plaintext" env:"CAIRN_CLUSTER_PLAINTEXT" group:"cluster" help:"Disable TLS between nodes, on a network that you trust. Every client that can reach the cluster address can then read and change all data. Use the same value on every node."`
	SimulateNetwork  string   `name:"simulate-network" env:"CAIRN_SIMULATE_NETWORK" placeholder:"FILE" group:"cluster" help:"For tests: a JSON file with latency, packet loss, bandwidth and partitions between zones and nodes. cairn checks it every second."`

	Region          string   `name:"region" env:"CAIRN_REGION" default:"${region}" placeholder:"NAME" group:"s3" help:"Region that clients must sign for. Unless it is set, cairn accepts every region and reports ${region}."`
	Domains         []string `name:"domain" env:"CAIRN_DOMAINS" placeholder:"NAME" group:"s3" help:"Domain for virtual-hosted requests: s3.example.com enables http://BUCKET.s3.example.com/KEY. Repeat it for more (in the variable, separate them with commas). Without a domain, only path-style requests work. Key in the file: domains."`
	ObjectOwnership string   `name:"object-ownership" env:"CAIRN_OBJECT_OWNERSHIP" default:"${object_ownership}" placeholder:"NAME" group:"s3" help:"Default object ownership of new buckets (default ${object_ownership}). ObjectWriter is for programs that need ACLs, and was S3's default until 2023. BucketOwnerPreferred is a compromise. Use the same value on every node."`
	// DefaultEncryption is EncryptAES256 or EncryptNone.
	DefaultEncryption    string `name:"default-encryption" env:"CAIRN_DEFAULT_ENCRYPTION" default:"${default_encryption}" placeholder:"AES256|none" group:"s3" help:"Default encryption of new buckets (default ${default_encryption}, with keys of the store). Existing buckets do not change, and PutBucketEncryption takes precedence. Use the same value on every node."`
	CustomerKeysOverHTTP bool   `name:"sse-c-over-http" env:"CAIRN_SSE_C_OVER_HTTP" group:"s3" help:"Accept encryption keys from clients (SSE-C) without TLS. An attacker on the network can then read the keys. Requests from this machine, such as from a TLS proxy, are always accepted."`
	TLSCert              string `name:"tls-cert" env:"CAIRN_TLS_CERT" placeholder:"FILE" group:"s3" help:"Certificate chain for S3 (PEM). Reloaded when the file changes."`
	TLSKey               string `name:"tls-key" env:"CAIRN_TLS_KEY" placeholder:"FILE" group:"s3" help:"Private key of the certificate (PEM)."`

	TrustedProxies []string `name:"trusted-proxies" env:"CAIRN_TRUSTED_PROXIES" placeholder:"ADDRESS,..." group:"s3" help:"IP addresses or networks of reverse proxies. For their requests, X-Forwarded-For and X-Forwarded-Proto give the client's address and protocol to policies, limits and logs. The proxies must set both headers."`

	// Compatibility with other stores: see compat.go.
	Compat           string   `name:"compat" env:"CAIRN_COMPAT" placeholder:"minio" group:"s3" help:"Serve programs that were written for MinIO: its health checks and extensions, any region, CORS without rules, and mc's commands for users and policies. Use the same value on every node."`
	CompatOrigins    []string `name:"compat-cors-origins" env:"CAIRN_COMPAT_CORS_ORIGINS" placeholder:"ORIGIN,..." group:"s3" help:"With --compat minio: the web origins that may use buckets without CORS rules, each with at most one *, as in https://*.example.org. The default is all origins; off allows none."`
	CompatConsoleURL string   `name:"compat-console-url" env:"CAIRN_COMPAT_CONSOLE_URL" placeholder:"URL" group:"s3" help:"With --compat minio: where to redirect a browser that opens the S3 address. The default is the same host with the port of --console-listen."`

	LifecycleDay   time.Duration `name:"lifecycle-day" env:"CAIRN_LIFECYCLE_DAY" default:"${lifecycle_day}" placeholder:"DURATION" group:"s3" help:"Length of a day in lifecycle rules (default ${lifecycle_day}). Shorter days are for tests, demonstrations and small sites. Use the same value on every node."`
	RestoreTimeMax time.Duration `name:"restore-time-max" env:"CAIRN_RESTORE_TIME_MAX" default:"${restore_time_max}" placeholder:"DURATION" group:"s3" help:"Maximum time to restore an archived object (default ${restore_time_max}, the slowest of S3). Faster restore options keep their speed. --lifecycle-day shortens all of them in proportion. Use the same value on every node."`

	EventsRetention   time.Duration `name:"events-retention" env:"CAIRN_EVENTS_RETENTION" default:"${events_retention}" placeholder:"DURATION" group:"s3" help:"How long to keep delivered events, for 'cairn events tail' and 'replay' (default ${events_retention})."`
	EventsRetainBytes Size          `name:"events-retain-bytes" env:"CAIRN_EVENTS_RETAIN_BYTES" default:"${events_retain_bytes}" placeholder:"SIZE" group:"s3" help:"Maximum size of the delivered events in each metadata range (default ${events_retain_bytes}). Undelivered events are not included."`

	AccessLogEvery time.Duration `name:"access-log-every" env:"CAIRN_ACCESS_LOG_EVERY" default:"${access_log_every}" placeholder:"DURATION" group:"s3" help:"How often to write the access logs of buckets (PutBucketLogging) (default ${access_log_every}). Until then, they are in memory."`

	WebsiteListen string `name:"website-listen" env:"CAIRN_WEBSITE_LISTEN" placeholder:"HOST:PORT" group:"s3" help:"Address of the website endpoint, for buckets with a website configuration, such as :8080. It uses TLS if S3 does. Without it, the endpoint is disabled."`
	WebsiteDomain string `name:"website-domain" env:"CAIRN_WEBSITE_DOMAIN" placeholder:"NAME" group:"s3" help:"Domain for websites: with web.example.com, http://BUCKET.web.example.com shows the website of BUCKET. For any other host name, cairn uses the bucket with that name."`

	MetaVoters      int           `name:"meta-voters" env:"CAIRN_META_VOTERS" default:"${meta_voters}" placeholder:"N" group:"safety" help:"Number of voting metadata replicas: 1, 3 or 5, each on a different drive. 0 uses as many as the drives allow (default ${meta_voters})."`
	FinalizeAfter   time.Duration `name:"finalize-after" env:"CAIRN_FINALIZE_AFTER" default:"${finalize_after}" placeholder:"DURATION" group:"safety" help:"How long all nodes must run a new version before the upgrade is finalized (default ${finalize_after}). Until then, you can return to the previous version. 0 finalizes immediately. 'cairn cluster finalize' does not wait."`
	Reserve         Size          `name:"reserve" env:"CAIRN_RESERVE" default:"${reserve}" placeholder:"SIZE" group:"safety" help:"Free space to reserve on every drive, so that deletes, metadata and restarts work on a full drive. 0 reserves 1 GiB or 5% of the file system, whichever is less."`
	DriveRest       string        `name:"drive-rest" env:"CAIRN_DRIVE_REST" default:"${drive_rest}" placeholder:"MODE" group:"safety" help:"Leave idle hard disks alone, so that the operating system can stop them: on, off or auto (default ${drive_rest}). A resting disk is checked once a day. auto is on, except in stores that 0.4.0 or earlier has created."`
	SealKeyFile     string        `name:"seal-key-file" env:"CAIRN_SEAL_KEY_FILE" placeholder:"FILE" group:"safety" help:"File with the seal key, which encrypts all other keys of the store: 64 hex digits. Older seal keys can follow, one per line. Use the same file on every node. You can instead put the key itself in CAIRN_SEAL_KEY or the systemd credential cairn.seal-key. Otherwise, cairn uses a key in the data directory."`
	EncryptMetadata *bool         `name:"encrypt-metadata" env:"CAIRN_ENCRYPT_METADATA" group:"safety" help:"Encrypt the metadata of an upgraded node without waiting until your own seal key is exported. Otherwise, it is not needed. Encryption of metadata cannot be turned off."` //nolint:lll // a tag cannot be wrapped
	StandardCrypto  bool          `name:"standard-crypto" env:"CAIRN_STANDARD_CRYPTO" group:"safety" help:"Turn off cairn's own assembly for AES-GCM, MD5 and SHA-256, and use Go's standard library instead. Large transfers then need more CPU time. You can change this at any start."`
	ReadGeneration  bool          `name:"read-generation" env:"CAIRN_READ_GENERATION" group:"safety" help:"Serve reads from a node whose cluster was recovered without it, so that you can copy objects out before it rejoins."`                                                                                                                                                 //nolint:lll // a tag cannot be wrapped
	MaxRequests     int           `name:"max-requests" env:"CAIRN_MAX_REQUESTS" default:"${max_requests}" placeholder:"N" group:"limits" help:"Maximum number of S3 requests that are processed at the same time (default ${max_requests}); more get 503 SlowDown. Eight times as many can wait for slow clients. With little memory, fewer can wait, and the default shrinks."` //nolint:lll // a tag cannot be wrapped
	SplitLoad       int           `name:"split-load" env:"CAIRN_SPLIT_LOAD" default:"${split_load}" placeholder:"N" group:"limits" help:"Metadata writes per second that one node leads before its ranges split (default ${split_load}); four reads count as one write. With 0, ranges do not split, move or merge because of load. Use the same value on every node."`
	BucketGauges    int           `name:"metrics-buckets" env:"CAIRN_METRICS_BUCKETS" default:"${metrics_buckets}" placeholder:"N" group:"limits" help:"Maximum number of buckets with metrics for each bucket (default ${metrics_buckets}). With more buckets, there are only metrics for each storage class. 0 disables metrics for buckets."`
	BufferBytes     Size          `name:"buffer-bytes" env:"CAIRN_BUFFER_BYTES" default:"${buffer_bytes}" placeholder:"SIZE" group:"limits" help:"Memory for object data in transfer, for all requests together (default ${buffer_bytes}). Background work and encryption each add a quarter, and reading or writing archives adds half. Hard disks add up to four times as much, and a drive that hangs up to half. The default shrinks with little memory, and grows with the cores up to 1/16 of the memory. From 64MiB on and with 4GiB of memory, up to four times as much caches objects that are read repeatedly."` //nolint:lll // a tag cannot be wrapped
	CacheBytes      Size          `name:"cache-bytes" env:"CAIRN_CACHE_BYTES" default:"${cache_bytes}" placeholder:"SIZE" group:"limits" help:"Memory for cached metadata and indexes; 0 is 1/32 of the memory of the machine, the container or --memory-limit, from 32MiB to 1GiB, and less with little memory. Write buffers use up to 28MiB more for each drive, and serve reads with what they leave free."`                                                                                                                                                                                                           //nolint:lll // a tag cannot be wrapped
	MemoryLimit     Size          `name:"memory-limit" env:"CAIRN_MEMORY_LIMIT" default:"${memory_limit}" placeholder:"SIZE" group:"limits" help:"Memory that the process divides among its buffers, caches, requests and connections; 0 is the limit of the container or systemd unit, or else the memory of the machine."`                                                                                                                                                                                                                                                                                               //nolint:lll // a tag cannot be wrapped
	ShutdownBound   time.Duration `name:"shutdown-timeout" env:"CAIRN_SHUTDOWN_TIMEOUT" default:"${shutdown_timeout}" placeholder:"DURATION" group:"limits" help:"How long a shutdown waits for running requests before it aborts them (default ${shutdown_timeout})."`

	LogLevel  string `name:"log-level" env:"CAIRN_LOG_LEVEL" default:"${log_level}" placeholder:"LEVEL" group:"log" help:"debug, info, warn or error (default ${log_level})."`
	LogFormat string `name:"log-format" env:"CAIRN_LOG_FORMAT" default:"${log_format}" placeholder:"FORMAT" group:"log" help:"text or json (default ${log_format})."`

	// The following have no flag: the list of processes shows flags to everyone.

	// RootAccessKey and RootSecretKey come from CAIRN_ROOT_ACCESS_KEY and
	// CAIRN_ROOT_SECRET_KEY or the file. Both empty: see Root.
	RootAccessKey string `kong:"-" key:"root-access-key"`
	RootSecretKey string `kong:"-" key:"root-secret-key"`
	// RootDir comes from RootDirVariable. Its files override the two keys; "": none.
	RootDir string `kong:"-"`
	// StandIn is set if DataDir only stands in for the configured directory: see UseStandIn.
	StandIn controller.StandIn `kong:"-"`
	// Accounts in addition to root, from the file only.
	Accounts []Account `kong:"-" key:"accounts"`

	// RegionSet is true if the operator has set Region, even to its default.
	RegionSet bool `kong:"-"`
}

// Account is an S3 user with keys of its own: it owns the buckets it makes and sees no other's.
type Account struct {
	Name      string `yaml:"name"`       // shown to people; unique; not "root"
	ID        string `yaml:"id"`         // canonical user id; from the name if empty
	AccessKey string `yaml:"access_key"` // unique
	SecretKey string `yaml:"secret_key"`
}

// DriveSpec is one drive as configured.
type DriveSpec struct {
	Path  string `yaml:"path"` // absolute after Complete
	Zone  string `yaml:"zone"` // if empty, the node's zone, or "a"
	Label string `yaml:"label"`
}

// UnmarshalText reads path=DIR[,zone=Z][,label=L].
func (d *DriveSpec) UnmarshalText(text []byte) error {
	const want = "want path=DIR[,zone=ZONE][,label=LABEL], as in --drive path=/mnt/disk1"
	*d = DriveSpec{}
	if strings.TrimSpace(string(text)) == "" { // after the last ';' of a list; Complete drops it
		return nil
	}
	for field := range strings.SplitSeq(string(text), ",") {
		name, value, ok := strings.Cut(field, "=")
		if !ok || value == "" {
			return fmt.Errorf("drive %q: %s", text, want)
		}
		switch strings.TrimSpace(name) {
		case "path":
			d.Path = value
		case "zone":
			d.Zone = strings.TrimSpace(value)
		case "label":
			d.Label = strings.TrimSpace(value)
		default:
			return fmt.Errorf("drive %q: unknown word %q: %s", text, name, want)
		}
	}
	if d.Path == "" {
		return fmt.Errorf("drive %q has no path: %s", text, want)
	}
	return nil
}

// String writes what UnmarshalText reads.
func (d DriveSpec) String() string {
	s := "path=" + d.Path + ",zone=" + d.Zone
	if d.Label != "" {
		s += ",label=" + d.Label
	}
	return s
}

// How new buckets encrypt their objects.
const (
	EncryptAES256 = "AES256" // by keys of the store
	EncryptNone   = "none"
)

// ConsoleDefault is the default address of the console. If another program or server on this machine uses that address,
// there is no console.
const ConsoleDefault = "127.0.0.1:9003"

// ConsoleOff is the address of no console.
const ConsoleOff = "off"

// Default is the configuration without any flag, variable or file.
func Default() Config {
	return Config{
		DataDir: "./data", Listen: "127.0.0.1:9000", AdminListen: "127.0.0.1:9001", ConsoleListen: ConsoleDefault,
		Zones: 1, DrivesPerZone: 1, DriveRest: "auto", Region: "us-east-1",
		MaxRequests: 512, SplitLoad: 2500, BucketGauges: 1000, BufferBytes: 96 << 20,
		ShutdownBound: 15 * time.Second, ObjectOwnership: "BucketOwnerEnforced", DefaultEncryption: EncryptAES256, LifecycleDay: 24 * time.Hour, RestoreTimeMax: RestoreTimeMax, FinalizeAfter: 24 * time.Hour,
		AccessLogEvery:  5 * time.Minute,
		EventsRetention: 24 * time.Hour, EventsRetainBytes: 1 << 30, LogLevel: "info", LogFormat: "text",
	}
}

// DriveList returns the drives to serve, with absolute paths. If none are configured, they are in the simulated zones:
// DIR/zone-a/drive-1 and so on. A node of a cluster is in one zone, and uses DIR/zone-NAME/drive-1 and so on.
func (c *Config) DriveList() ([]DriveSpec, error) {
	list := slices.Clone(c.Drives)
	if len(list) == 0 {
		for z := range c.Zones {
			zone := string(rune('a' + z))
			if c.Zone != "" {
				zone = c.Zone
			}
			for d := range c.DrivesPerZone {
				path := filepath.Join(c.DataDir, "zone-"+zone, "drive-"+strconv.Itoa(d+1))
				list = append(list, DriveSpec{Path: path, Zone: zone})
			}
		}
	}
	for i := range list {
		path, err := filepath.Abs(list[i].Path)
		if err != nil {
			return nil, fmt.Errorf("drive %s: %w", list[i].Path, err)
		}
		list[i].Path = path
		if list[i].Zone == "" {
			list[i].Zone = cmp.Or(c.NodeZone(), DefaultZone)
		}
	}
	return list, nil
}

// AsksForEncryptedMetadata reports whether --encrypt-metadata is set.
func (c *Config) AsksForEncryptedMetadata() bool {
	return c.EncryptMetadata != nil && *c.EncryptMetadata
}

// ReserveFor is the space in bytes to keep free on a file system of total bytes.
func (c *Config) ReserveFor(total int64) int64 {
	if c.Reserve > 0 {
		return int64(c.Reserve)
	}
	return min(ReserveAuto, total/reserveShare)
}

// Complete adds the settings that only the file or the environment can contain (root credentials, accounts, drives as a
// list) and validates the result. Call it once, after the flags were parsed.
func (c *Config) Complete() error {
	c.trim()
	c.File.fill(c)
	c.rootFromEnv()
	c.ClusterInit = c.ClusterInit || c.FoundingPermitted()
	if c.InCluster() && c.ClusterListen == "" {
		c.ClusterListen = ClusterListenDefault
	}
	for i := range c.Accounts {
		if a := &c.Accounts[i]; a.ID == "" && a.Name != "" {
			a.ID = AccountID(a.Name)
		}
	}
	if c.RootDir = os.Getenv(RootDirVariable); c.RootDir != "" {
		keys, err := c.ReadRootDir()
		if err != nil {
			return err
		}
		c.RootAccessKey, c.RootSecretKey = keys.AccessKey, keys.SecretKey
	}
	return errors.Join(c.checkFirst(), c.Validate(), c.checkPeerCredentials())
}

// Entries returns the entries of a list as people write it: with a space after each comma, or with a trailing comma.
func Entries(list []string) []string {
	for i, entry := range list {
		list[i] = strings.TrimSpace(entry)
	}
	return slices.DeleteFunc(list, func(entry string) bool { return entry == "" })
}

// trim removes the whitespace that comes with values from environment files and from lists with a space after each
// comma. It is idempotent.
func (c *Config) trim() {
	for _, text := range []*string{
		&c.Listen, &c.AdminListen, &c.ConsoleListen, &c.Node, &c.Zone, &c.Machine, &c.JoinToken, &c.ClusterListen, &c.ClusterAdvertise, &c.Region, &c.LogLevel, &c.LogFormat,
		&c.WebsiteListen, &c.WebsiteDomain,
		&c.RootAccessKey, &c.RootSecretKey,
	} {
		*text = strings.TrimSpace(*text)
	}
	c.Join, c.Domains, c.TrustedProxies = Entries(c.Join), Entries(c.Domains), Entries(c.TrustedProxies)
	c.Peers = Entries(c.Peers)
	c.trimCompat()
	c.normalizeZones()
	c.Drives = slices.DeleteFunc(c.Drives, func(d DriveSpec) bool { return d == DriveSpec{} })
	c.ConsoleLogins = slices.DeleteFunc(c.ConsoleLogins, func(l LoginSpec) bool { return l == LoginSpec{} })
	paths := []*string{&c.DataDir, &c.Apply, &c.SimulateNetwork, &c.TLSCert, &c.TLSKey, &c.AdminCA, &c.SealKeyFile}
	for i := range c.Drives {
		paths = append(paths, &c.Drives[i].Path)
	}
	for _, path := range paths {
		if t := strings.TrimSpace(*path); t != *path {
			if _, err := os.Lstat(*path); err != nil { // a name may end in a space, and a store be there
				*path = t
			}
		}
	}
	c.LogLevel, c.LogFormat = strings.ToLower(c.LogLevel), strings.ToLower(c.LogFormat)
	c.WebsiteDomain = strings.ToLower(c.WebsiteDomain)
	for i, d := range c.Domains {
		c.Domains[i] = strings.ToLower(d)
	}
}

func (c *Config) rootFromEnv() {
	if v, ok := os.LookupEnv("CAIRN_ROOT_ACCESS_KEY"); ok {
		c.RootAccessKey = v
	}
	if v, ok := os.LookupEnv("CAIRN_ROOT_SECRET_KEY"); ok {
		c.RootSecretKey = v
	}
}

// Validate finds everything that is wrong with the configuration; each error says what to do. The parser of the command
// line calls it too, as soon as the flags are read.
func (c *Config) Validate() error {
	c.trim()
	var all []error
	bad := func(format string, args ...any) { all = append(all, fmt.Errorf(format, args...)) }

	if c.DataDir == "" {
		bad("data-dir is empty: name a directory, as in --data-dir ./data")
	}
	checkAddress("listen", c.Listen, listenForm, bad)
	checkAddress("admin-listen", c.AdminListen, listenForm, bad)
	if c.Listen == c.AdminListen && !strings.HasSuffix(c.Listen, ":0") {
		bad("listen and admin-listen are both %s: give them different ports", c.Listen)
	}
	c.checkConsole(bad)
	c.checkCluster(bad)
	c.checkDrives(bad)
	c.checkS3(bad)
	c.checkCompat(bad)
	c.checkProxies(bad)
	c.checkWebsites(bad)
	c.checkKeys(bad)
	if _, err := c.SealKeys(); err != nil {
		bad("%w", err)
	}
	if c.EncryptMetadata != nil && !*c.EncryptMetadata {
		bad("encrypt-metadata is false, but cairn always encrypts its metadata: remove the flag, the key or CAIRN_ENCRYPT_METADATA")
	}
	if !slices.Contains([]int{0, 1, 3, 5}, c.MetaVoters) {
		bad("meta-voters is %d: use 1, 3 or 5, or 0 for the most that the drives can carry", c.MetaVoters)
	}
	if c.SplitLoad < 0 {
		bad("split-load is %d: use a number of writes per second, or 0 to disable splits by load", c.SplitLoad)
	}
	if c.LifecycleDay < LifecycleDayMin || c.LifecycleDay > 24*time.Hour {
		bad("lifecycle-day is %s: use a duration from %s to 24h", c.LifecycleDay, LifecycleDayMin)
	}
	if c.RestoreTimeMax < RestoreTimeMin || c.RestoreTimeMax > RestoreTimeMax {
		bad("restore-time-max is %s: use a duration from %s to %s", c.RestoreTimeMax, RestoreTimeMin, RestoreTimeMax)
	}
	if c.EventsRetention < EventsKeptMin || c.EventsRetention > EventsKeptMax {
		bad("events-retention is %s: use a duration from %s to %s", c.EventsRetention, EventsKeptMin, EventsKeptMax)
	}
	if c.AccessLogEvery < time.Second || c.AccessLogEvery > 24*time.Hour {
		bad("access-log-every is %s: use a duration from 1s to 24h", c.AccessLogEvery)
	}
	if c.EventsRetainBytes < 1 {
		bad("events-retain-bytes is %s: use a size like 1GiB", c.EventsRetainBytes)
	}
	if c.Reserve < 0 {
		bad("reserve is negative: use a size like 2GiB, or 0 for the automatic one")
	}
	if c.MaxRequests < 1 {
		bad("max-requests is %d: at least 1 is needed", c.MaxRequests)
	}
	if c.BucketGauges < 0 || c.BucketGauges > BucketGaugesMax {
		bad("metrics-buckets is %d: use a number up to %d", c.BucketGauges, BucketGaugesMax)
	}
	if c.BufferBytes < 16<<20 {
		bad("buffer-bytes is %s: at least 16MiB is needed", c.BufferBytes)
	}
	if c.CacheBytes != 0 && c.CacheBytes < 1<<20 {
		bad("cache-bytes is %s: use at least 1MiB, or 0 for the automatic size", c.CacheBytes)
	}
	if c.ShutdownBound <= 0 {
		bad("shutdown-timeout is %s: use a duration like 15s", c.ShutdownBound)
	}
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, c.LogLevel) {
		bad("log-level is %q: use debug, info, warn or error", c.LogLevel)
	}
	if !slices.Contains([]string{"text", "json"}, c.LogFormat) {
		bad("log-format is %q: use text or json", c.LogFormat)
	}
	return errors.Join(all...)
}

// The forms of addresses, as errors show them.
const (
	listenForm = "HOST:PORT, as in 127.0.0.1:9000 or :9000"
	dialForm   = "HOST:PORT, as in 10.0.0.1:9002"
	joinForm   = dialForm + ", with commas between several"
)

// hostPattern matches host names. Addresses with colons have their own parser.
const hostPattern = `^[A-Za-z0-9._-]*$`

func checkAddress(name, addr, form string, bad func(string, ...any)) {
	host, port, err := net.SplitHostPort(addr)
	if err == nil && !regexp.MustCompile(hostPattern).MatchString(host) {
		_, err = netip.ParseAddr(host)
	}
	if err != nil {
		bad("%s is %q: want %s", name, addr, form)
		return
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		bad("%s is %q: the port must be a number from 0 to 65535", name, addr)
	}
}

// zoneName also becomes a label of metrics and part of messages.
const zonePattern = `^[a-z0-9][a-z0-9._-]{0,62}$`

func (c *Config) checkDrives(bad func(string, ...any)) {
	if c.Zones < 1 || c.Zones > ZonesMax {
		bad("zones is %d: use 1 to %d", c.Zones, ZonesMax)
		return
	}
	if c.DrivesPerZone < 1 || c.Zones*c.DrivesPerZone > DrivesMax || len(c.Drives) > DrivesMax {
		bad("drives-per-zone is %d, zones %d, drives listed %d: use 1 to %d drives in all", c.DrivesPerZone, c.Zones, len(c.Drives), DrivesMax)
		return
	}
	if len(c.Drives) > 0 && (c.Zones > 1 || c.DrivesPerZone > 1) {
		bad("drives are listed and zones or drives-per-zone is set: use one of the two ways")
	}
	list, err := c.DriveList()
	if err != nil {
		bad("%w", err)
		return
	}
	zone := regexp.MustCompile(zonePattern)
	for i, d := range list {
		if len(c.Drives) > 0 && c.Drives[i].Path == "" {
			bad("drive %d has no path", i+1)
			continue
		}
		if !zone.MatchString(d.Zone) {
			bad("drive %s: zone %q: use letters, digits, dot, dash and underscore, 63 at most", d.Path, d.Zone)
		}
		if !slices.Contains([]string{"", "ssd", "hdd", "cold", "meta"}, d.Label) {
			bad("drive %s: label %q: use ssd, hdd, cold or meta", d.Path, d.Label)
		}
		for _, e := range list[:i] {
			if d.Path == e.Path {
				bad("drive %s is listed twice", d.Path)
			} else if within(d.Path, e.Path) || within(e.Path, d.Path) {
				bad("drives %s and %s: one is inside the other; give each its own directory", e.Path, d.Path)
			}
		}
	}
}

func within(inner, outer string) bool {
	return strings.HasPrefix(inner, strings.TrimSuffix(outer, "/")+"/")
}

const (
	regionPattern = `^[a-z0-9][a-z0-9-]{0,62}$`
	domainPattern = `^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`
)

func (c *Config) checkS3(bad func(string, ...any)) {
	if !regexp.MustCompile(regionPattern).MatchString(c.Region) {
		bad("region is %q: use lower-case letters, digits and dashes", c.Region)
	}
	domain := regexp.MustCompile(domainPattern)
	for _, d := range c.Domains {
		if !domain.MatchString(d) || len(d) > 253 {
			bad("domain %q: want a lower-case host name without port, as in s3.example.com", d)
		}
	}
	if !slices.Contains([]string{"BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"}, c.ObjectOwnership) {
		bad("object-ownership is %q: use BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter", c.ObjectOwnership)
	}
	if c.DriveRest != "auto" && c.DriveRest != "on" && c.DriveRest != "off" {
		bad("drive-rest is %q: use on, off or auto", c.DriveRest)
	}
	if c.DefaultEncryption != EncryptAES256 && c.DefaultEncryption != EncryptNone {
		bad("default-encryption is %q: use AES256 or none", c.DefaultEncryption)
	}
	if (c.TLSCert == "") != (c.TLSKey == "") {
		bad("tls-cert and tls-key go together: one of them is not set")
	}
	if c.AdminTLS && c.TLSCert == "" {
		bad("admin-tls needs a certificate: set tls-cert and tls-key")
	}
}

func (c *Config) checkConsole(bad func(string, ...any)) {
	c.checkLogins(bad)
	if c.ConsoleListen == ConsoleOff || c.ConsoleListen == "" {
		return
	}
	checkAddress("console-listen", c.ConsoleListen, listenForm+"; or off", bad)
	if c.ConsoleListen == ConsoleDefault { // whoever has it already keeps it
		return
	}
	for _, other := range []struct{ flag, addr string }{{"listen", c.Listen}, {"admin-listen", c.AdminListen}, {"cluster-listen", c.ClusterListen}, {"website-listen", c.WebsiteListen}} {
		if c.ConsoleListen == other.addr && !strings.HasSuffix(other.addr, ":0") {
			bad("console-listen and %s are both %s: give them different ports", other.flag, other.addr)
		}
	}
}

func (c *Config) checkWebsites(bad func(string, ...any)) {
	if d := c.WebsiteDomain; d != "" && (!regexp.MustCompile(domainPattern).MatchString(d) || len(d) > 253) {
		bad("website-domain %q: want a lower-case host name without port, as in web.example.com", c.WebsiteDomain)
	}
	if c.WebsiteListen == "" {
		if c.WebsiteDomain != "" {
			bad("website-domain is set, but nothing serves websites: give website-listen an address, as in --website-listen :8080")
		}
		return
	}
	checkAddress("website-listen", c.WebsiteListen, listenForm, bad)
	for _, other := range []struct{ flag, addr string }{{"listen", c.Listen}, {"admin-listen", c.AdminListen}, {"cluster-listen", c.ClusterListen}} {
		if c.WebsiteListen == other.addr && !strings.HasSuffix(other.addr, ":0") {
			bad("website-listen and %s are both %s: give them different ports", other.flag, other.addr)
		}
	}
}

const accessKeyPattern = `^[A-Za-z0-9][A-Za-z0-9._@-]{2,127}$`

func (c *Config) checkKeys(bad func(string, ...any)) {
	access := regexp.MustCompile(accessKeyPattern)
	check := func(keyName, key, secretName, secret string) {
		if !access.MatchString(key) {
			bad("%s is %q, which is not a valid access key: use 3 to 128 letters, digits and . _ @ -", keyName, key)
		}
		switch {
		case strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
			bad("%s may contain only printable ASCII characters, without spaces", secretName)
		case secret == "":
			bad("%s is empty. In the configuration file, put it in quotes if it begins with punctuation", secretName)
		case len(secret) < SecretMin || len(secret) > 128:
			bad("%s must have %d to 128 characters, but it has %d", secretName, SecretMin, len(secret))
		}
	}
	if (c.RootAccessKey == "") != (c.RootSecretKey == "") {
		bad("CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY (root-access-key and root-secret-key in the file) go together: one of them is not set")
	} else if c.RootAccessKey != "" {
		check("CAIRN_ROOT_ACCESS_KEY (root-access-key in the file)", c.RootAccessKey, "CAIRN_ROOT_SECRET_KEY (root-secret-key in the file)", c.RootSecretKey)
	}
	if len(c.Accounts) > AccountsMax {
		bad("%d accounts: %d at most", len(c.Accounts), AccountsMax)
		return
	}
	seen := map[string]string{"name root": "root", "id " + AccountID(RootName): "root"}
	if c.RootAccessKey != "" {
		seen["access key "+c.RootAccessKey] = "root"
	}
	for i, a := range c.Accounts {
		who := fmt.Sprintf("account %d (%s)", i+1, a.Name)
		if a.Name == "" {
			bad("account %d has no name", i+1)
			continue
		}
		check("the access key of "+who, a.AccessKey, "the secret key of "+who, a.SecretKey)
		for _, what := range []string{"name " + a.Name, "id " + a.ID, "access key " + a.AccessKey} {
			if other, ok := seen[what]; ok {
				bad("%s: the %s is already used by %s", who, what, other)
			}
			seen[what] = who
		}
	}
}
