package kms

import (
	"fmt"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage"
)

func decode(key string, value []byte, into any) error {
	return rows.Decode(operation, key, value, into)
}

const (
	ringRowKey     = "kms/ring"
	mastersPrefix  = "kms/k/"
	servicesPrefix = "kms/s/"
	bucketsPrefix  = "kms/b/"
)

func masterKey(id string) string          { return mastersPrefix + id }
func aliasesPrefix(number string) string  { return "kms/a/" + number + "/" }
func aliasKey(number, name string) string { return aliasesPrefix(number) + name }
func serviceKey(name string) string       { return servicesPrefix + name }
func bucketPrefix(b storage.BucketID) string {
	return fmt.Sprintf("%s%016x/", bucketsPrefix, uint64(b))
}
func bucketKeyKey(b storage.BucketID, id string) string {
	return bucketPrefix(b) + id
}

// ringRow stores the ring key.
type ringRow struct {
	Key  []byte    `json:"key"`
	Made time.Time `json:"made"`
}

// masterRow stores a master key.
type masterRow struct {
	Account     string    `json:"account,omitempty"` // canonical user ID; "": the store's own key
	Created     time.Time `json:"created"`
	Description string    `json:"description,omitempty"`
	Disabled    bool      `json:"disabled,omitempty"`
	DeleteAt    time.Time `json:"delete_at,omitzero"` // when its scheduled deletion is due
	Managed     bool      `json:"managed,omitempty"`  // created automatically, for alias/aws/s3
	Policy      string    `json:"policy,omitempty"`   // "": only the policies of the account apply
	Tags        []Tag     `json:"tags,omitempty"`
	Versions    []version `json:"versions,omitempty"` // the current one last
	RotateDays  int       `json:"rotate_days,omitempty"`
	Service     string    `json:"service,omitempty"` // the external key service of the key
	Remote      string    `json:"remote,omitempty"`  // the name of the key in that service
	Rotated     time.Time `json:"rotated,omitzero"`  // the last rotation of such a key
	// Principals maps the ARNs of the users and roles in Policy to their unique IDs: see iam.Bind. An ARN without an ID
	// matches by name.
	Principals map[string]string `json:"principals,omitempty"`
	// Adopted means that the key was created for one of another store: see Adopt.
	Adopted bool `json:"adopted,omitempty"`
	// Changed is when an operator or client last changed the key, here or at the primary.
	Changed time.Time `json:"changed,omitzero"`
	// Followed is the Changed of the last state that this store has taken from the other one.
	Followed time.Time `json:"followed,omitzero"`
}

// version is one version of a master key of this store.
type version struct {
	Number   uint32    `json:"n"`
	Key      []byte    `json:"key"` // sealed with the ring key
	Made     time.Time `json:"made"`
	OnDemand bool      `json:"asked,omitempty"` // requested by an operator or client, not by the schedule
}

// Tag is a tag of a master key.
type Tag struct {
	Key   string `json:"k"`
	Value string `json:"v"`
}

// aliasRow maps an alias to a master key.
type aliasRow struct {
	Key     string    `json:"key"`
	Created time.Time `json:"created"`
	Updated time.Time `json:"updated"`
	Adopted bool      `json:"adopted,omitempty"` // the primary has this alias, and decides about it
}

// bucketRow stores a bucket key.
type bucketRow struct {
	Master string    `json:"master"` // the ID of the master key
	Sealed []byte    `json:"sealed"` // an envelope
	Made   time.Time `json:"made"`
}

// serviceRow stores a key service.
type serviceRow struct {
	ExternalService
	Sealed []byte    `json:"sealed"` // its secrets as JSON, sealed with the ring key
	Made   time.Time `json:"made"`
}
