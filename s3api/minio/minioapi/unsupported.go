package minioapi

import "strings"

// UnsupportedHint returns the sentence for a call that cairn does not serve, with the equivalent command. path follows
// /minio/. enabled is whether the server runs with --compat minio.
func UnsupportedHint(path string, enabled bool) string {
	kind, rest, _ := strings.Cut(path, "/")
	_, call, _ := strings.Cut(rest, "/") // after the version
	if kind == "kms" {
		call = "kms/" + call
	}
	call = call[:min(len(call), 100)]
	if strings.HasPrefix(call, "heal/") { // a bucket and a prefix follow
		call = "heal"
	}
	advice := "'cairn help' lists the commands that manage cairn"
search:
	for _, a := range hints() {
		for part := range strings.FieldsSeq(a.parts) {
			if strings.Contains(call, part) {
				if advice = a.text; a.served && !enabled {
					advice += ". With --compat minio, the server supports mc's usual commands for this"
				}
				break search
			}
		}
	}
	return "This server is cairn, which does not implement MinIO's admin call " + call + ": " + advice
}

// hint applies to the calls whose path contains one of its parts.
type hint struct {
	parts, text string
	served      bool // the handler has the usual calls of this kind
}

// hints returns all advice. The first that applies is used.
func hints() []hint {
	return []hint{
		{"kms/", "see 'cairn keys --help' to manage encryption keys", false},
		{"import-", "see 'cairn import --help' to copy buckets, users and policies from another store", false},
		{"export-", "use 'cairn backup metadata --output DIR' to save users and the settings of buckets", false},
		{"site-replication", "use 'cairn replication mirror' to replicate the whole store", false},
		{"remote-target replication", "register the site (see 'cairn site --help'), then use 'cairn replication add BUCKET SITE'", false},
		{"idp-config idp/ldap idp/openid", "register an OpenID Connect provider with 'aws iam create-open-id-connect-provider', or see 'cairn ldap set --help'", false},
		{"datausage accountinfo", "use 'cairn usage'", false},
		{"user service-account access-key", "use 'cairn user create NAME --bucket BUCKET --read-write', or see 'cairn user --help'", true},
		{"polic group", "use 'aws iam' with this endpoint to manage policies and groups", true},
		{"config", "see 'cairn events target --help' for notify_* settings, and the flags of 'cairn server' for all others", false},
		{"heal scanner inspect", "cairn repairs data automatically. Use 'cairn verify' to check it", false},
		{"trace", "use 'cairn trace' to watch requests", false},
		{"log", "see 'cairn audit --help' to record and search requests", false},
		{"quota", "see 'cairn limits set --help'", true},
		{"tier", "cairn has no remote tiers. Lifecycle rules move objects between its storage classes: see 'cairn lifecycle --help'", false},
		{"job batch", "see 'cairn replication --help' or 'cairn import --help' to copy objects. Lifecycle rules expire them", false},
		{"pools rebalance", "cairn balances drives automatically. To remove one, use 'cairn drive retire NODE:PATH'", false},
		{"service update", "restart or upgrade the process or its container. 'cairn cluster finalize' completes an upgrade", false},
		{"speedtest healthinfo", "use 'cairn doctor' to measure drives and network, or 'cairn try' to test the store", false},
		{"metrics profil top/ bandwidth storageinfo health", "use 'cairn status', or /metrics at the admin address", false},
		{"info", "use 'cairn status'", true},
	}
}
