package admin

import (
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Operations for encryption. A key is named by its ID, its ARN or an alias of the root account. "store" names the
// store's own key.
var (
	ListKeys = Endpoint[None, *KeyList]{
		pattern: "GET /v1/keys", action: "cairn:GetKeys", errors: userErrors,
		doc: "Lists the encryption keys and key services.",
	}
	CreateKey = Endpoint[*KeySpec, *KeyState]{
		pattern: "POST /v1/keys", action: "cairn:ChangeKeys", errors: userErrors, body: serviceBody, request: jsonBody[KeySpec]("the key"),
		doc: "Creates an encryption key.",
	}
	GetKey = Endpoint[string, *KeyState]{
		pattern: "GET /v1/keys/{name}", action: "cairn:GetKeys", errors: userErrors, request: nameInPath,
		doc: "Shows a key with the buckets that depend on it.",
	}
	ChangeKey = Endpoint[KeyChange, *KeyChanged]{
		pattern: "POST /v1/keys/{name}/{change}", action: "cairn:ChangeKeys", errors: userErrors,
		doc: "Changes a key. `CHANGE` is `rotate`, `enable`, `disable`, `delete` (after `days`) or `keep`.",
		request: func(c *codec, in *KeyChange) {
			c.segment("name", &in.Name)
			c.segment("change", &in.Change)
			c.integer("days", &in.Days)
		},
	}
	PutKeyService = Command[*KeyServiceSpec]{
		pattern: "PUT /v1/keyservices", action: "cairn:ChangeKeys", errors: userErrors, body: serviceBody,
		doc:     "Adds or replaces an external key service.",
		request: jsonBody[KeyServiceSpec]("the key service"),
	}
	RemoveKeyService = Command[string]{
		pattern: "DELETE /v1/keyservices/{name}", action: "cairn:ChangeKeys", errors: userErrors, request: nameInPath,
		doc: "Removes an external key service.",
	}
	GetEncryption = Endpoint[None, []status.Encrypting]{
		pattern: "GET /v1/encrypt", action: "cairn:GetEncryption",
		doc: "`cairn encrypt status --json`.",
	}
	EncryptBuckets = Endpoint[EncryptRequest, EncryptResponse]{
		pattern: "POST /v1/encrypt", action: "cairn:EncryptBucket",
		doc:    "`cairn encrypt start`. `all=true` selects all buckets, and `off=true` stops.",
		errors: statuses{errs.NoSuchBucket: 404, errs.NotImplemented: 409},
		request: func(c *codec, in *EncryptRequest) {
			c.text("bucket", &in.Bucket)
			all := in.Bucket == ""
			c.flag("all", &all)
			c.flag("off", &in.Off)
			c.require(all == (in.Bucket == ""), "specify a bucket, or all=true")
		},
	}
)

// EncryptRequest starts or stops the encryption of existing objects.
type EncryptRequest struct {
	Bucket string // empty: all
	Off    bool
}

// EncryptResponse is the response to POST /v1/encrypt.
type EncryptResponse struct {
	Buckets int `json:"buckets"`
}

// KeyChange names a key and one of the changes below.
type KeyChange struct {
	Name, Change string
	Days         int // after which the key is deleted
}

// Changes to a key.
const (
	KeyRotate  = "rotate"
	KeyEnable  = "enable"
	KeyDisable = "disable"
	KeyDelete  = "delete"
	KeyKeep    = "keep" // cancels its scheduled deletion
)

// Names that can only be rotated, like a key.
const (
	SealName     = "seal"     // the seal key: the first of the configured ones becomes the current one
	MetadataName = "metadata" // the keys of the encrypted metadata on the drives of the node that receives the request
)

// KeyList contains all keys.
type KeyList struct {
	Seal     SealState       `json:"seal"`
	Keys     []KeyState      `json:"keys"`
	Services []KeyServiceRow `json:"services,omitempty"`
}

// SealState describes the key that encrypts all other keys.
type SealState struct {
	Made        bool   `json:"made"`                  // keys exist
	Opens       bool   `json:"opens"`                 // this node has the key that they are encrypted with
	Operators   bool   `json:"operators,omitempty"`   // it is a key of the operator, not the store's own
	Current     bool   `json:"current,omitempty"`     // and it is the current one
	Fingerprint string `json:"fingerprint,omitempty"` // of that key

	Risks    []string   `json:"risks,omitempty"`    // sentences: risks of losing keys or exposing them, and how to prevent each
	Exported *time.Time `json:"exported,omitempty"` // when all keys were last exported
	Unsaved  []string   `json:"unsaved,omitempty"`  // IDs of keys that were created or rotated after that
}

// KeyState describes a key.
type KeyState struct {
	ID          string     `json:"id"`
	ARN         string     `json:"arn,omitempty"`
	Account     string     `json:"account,omitempty"`
	Aliases     []string   `json:"aliases,omitempty"`
	Description string     `json:"description,omitempty"`
	State       string     `json:"state"` // enabled, disabled, pending deletion (at DeleteAt), or damaged
	DeleteAt    *time.Time `json:"delete_at,omitempty"`
	Created     time.Time  `json:"created"`
	Rotated     *time.Time `json:"rotated,omitempty"`
	Next        *time.Time `json:"next_rotation,omitempty"`
	Versions    int        `json:"versions,omitempty"`
	Service     string     `json:"service,omitempty"` // the external key service that has the key
	Remote      string     `json:"remote,omitempty"`
	Buckets     []string   `json:"buckets,omitempty"` // that depend on it; only in a response about a single key
}

// KeySpec describes the key to create.
type KeySpec struct {
	Account     string `json:"account,omitempty"` // account name; empty: root
	Alias       string `json:"alias,omitempty"`
	Description string `json:"description,omitempty"`
	Service     string `json:"service,omitempty"`
	Remote      string `json:"remote,omitempty"`
}

// KeyChanged is the result of a change.
type KeyChanged struct {
	Rewrapped int        `json:"rewrapped,omitempty"` // envelopes encrypted again
	DeleteAt  *time.Time `json:"delete_at,omitempty"`
}

// KeysImported lists the results for the keys of a backup, by their IDs.
type KeysImported struct {
	Ring    bool     `json:"ring,omitempty"` // the store can open its keys again
	Added   []string `json:"added,omitempty"`
	There   []string `json:"there,omitempty"`
	Refused []string `json:"refused,omitempty"`
}

// KeyServiceRow describes a key service.
type KeyServiceRow struct {
	Name      string `json:"name"`
	Kind      string `json:"kind"`
	URL       string `json:"url"`
	Mount     string `json:"mount,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Region    string `json:"region,omitempty"`
	CA        string `json:"ca,omitempty"`
}

// KeyServiceSpec describes the key service to add.
type KeyServiceSpec struct {
	KeyServiceRow
	Secrets map[string]string `json:"secrets"`
	Probe   string            `json:"probe,omitempty"` // a key of the service that is tried first
}
