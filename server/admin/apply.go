package admin

import (
	"time"

	"cairn/s3api/wire/routing"
)

// Operations that 'cairn apply' needs in addition to those of other commands. Secrets cannot be read, so the server
// compares them.
var (
	GetCaller = Endpoint[None, CallerInfo]{
		pattern: "GET /v1/caller", action: "cairn:GetStatus",
		doc: "The ARN of the caller, and why the store does not accept changes of users and buckets, if it does not.",
	}
	PutUserKey = Endpoint[*UserKeySpec, Comparison]{
		pattern: "PUT /v1/userkeys", action: "cairn:ChangeUsers", errors: userErrors, request: jsonBody[UserKeySpec]("the key"),
		doc: "Gives a user of the root account a key, or changes its secret. With `plan`, it only reports whether the key `differs`. A revoked secret gets 400.",
	}
	FindRevocation = Endpoint[*RevocationQuery, Revocation]{
		pattern: "POST /v1/apply/revocation", action: "cairn:ChangeUsers", errors: userErrors, request: jsonBody[RevocationQuery]("the query"),
		doc: "The revocation of a user, password or secret key. To undo it, a file's request has `replay` with the value `source=file:NAME&confirm=ID`.",
	}
	PutApplyLease = Command[*ApplyLease]{
		pattern: "PUT /v1/apply/lease", action: "cairn:ChangeUsers", errors: userErrors, request: jsonBody[ApplyLease]("the lease"),
		doc: "Takes, renews or releases the lease of `cairn apply`. If another run has had it since `serial`, the response is 409.",
	}
	CompareTargetSecrets = Endpoint[*TargetSecrets, Comparison]{
		pattern: "POST /v1/events/compare", action: "cairn:ChangeEventTargets", errors: eventErrors, body: serviceBody,
		request: plainJSONBody[TargetSecrets]("the secrets"),
		doc:     "Reports whether one of the given secrets `differs` from the stored secret of an event target.",
	}
	CheckReplication = Command[*ReplicationCheck]{
		pattern: "POST /v1/replication/check", action: "cairn:ChangeReplication", errors: siteErrors,
		request: plainJSONBody[ReplicationCheck]("the rules"),
		body:    routing.Body{Format: routing.JSON, BytesMax: RulesBytesMax, ItemsMax: 100_000},
		doc:     "Checks a replication configuration in XML and tests its destinations, without storing it. If it would not work, the response is 400 with the reason.",
	}
)

// ReplicationCheck is a replication configuration for a bucket that need not exist yet.
type ReplicationCheck struct {
	Bucket     string `json:"bucket"`
	ObjectLock bool   `json:"object_lock,omitempty"` // the bucket will have it
	Rules      string `json:"rules"`
}

// CallerInfo describes the caller, and the store as far as it limits the caller's changes.
type CallerInfo struct {
	ARN      string     `json:"arn"`
	ReadOnly string     `json:"read_only,omitempty"`
	Compat   string     `json:"compat,omitempty"`
	Apply    ApplyState `json:"apply"`
}

// ApplyLeaseTerm is how long a run of 'cairn apply' keeps others out after its last renewal.
const ApplyLeaseTerm = 20 * time.Second

// ApplyState is the state of the lease.
type ApplyState struct {
	Serial  uint64 `json:"serial"`
	Running bool   `json:"running,omitempty"`
}

// ApplyLease is a run's request for the lease.
type ApplyLease struct {
	Run     string `json:"run"`    // a random ID
	Serial  uint64 `json:"serial"` // from before the run has read the store
	Release bool   `json:"release,omitempty"`
}

// RevocationQuery selects a user of the root account, its password, or a secret key.
type RevocationQuery struct {
	File      string `json:"file,omitempty"` // the name in the file that asks
	User      string `json:"user"`
	Password  bool   `json:"password,omitempty"`
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"` // empty: the stored one
}

// Revocation is the record of a revocation. The zero value means that there is none.
type Revocation struct {
	ID     string `json:"id,omitempty"`
	Text   string `json:"text,omitempty"`
	Own    bool   `json:"own,omitempty"`    // the file has made it, and needs no confirmation
	Pruned bool   `json:"pruned,omitempty"` // the file no longer had the user
}

// UserKeySpec is an access key that the caller has chosen.
type UserKeySpec struct {
	User      string `json:"user"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Disabled  bool   `json:"disabled,omitempty"` // only for a new key: an existing one keeps its state
	Plan      bool   `json:"plan,omitempty"`     // the user need not exist yet
	Replay    string `json:"replay,omitempty"`   // an encoded iam.Replay; empty: of a file without a name
}

// TargetSecrets contains secrets of an event target, by the names of their settings.
type TargetSecrets struct {
	Name    string            `json:"name"`
	Secrets map[string]string `json:"secrets"`
}

// Comparison says whether the store had something else than the request.
type Comparison struct {
	Differs bool `json:"differs"`
}
