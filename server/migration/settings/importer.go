// Package settings brings the users and bucket settings of another store into cairn, and says what cannot come. It
// sends only GET requests to that store.
//
// It keeps no state. Each user, group, policy and setting is created in one step, and only if cairn does not have it.
// So a call can be repeated after a crash. It overwrites nothing, but creates again what an operator has deleted only
// in cairn. If cairn cannot reproduce the permissions of a user, the user is imported disabled. A caller that keeps
// the items (see Record) can later ask what has changed in the old store.
package settings

import (
	"context"
	"strings"
	"sync"

	"cairn/proto/metapb"
	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/minioapi"
	"cairn/server/replication/site"
)

// Outcome is what happens to an item.
type Outcome string

// Outcomes.
const (
	Imported Outcome = "imported"
	Changed  Outcome = "changed" // imported with a difference
	Skipped  Outcome = "skipped"
	Kept     Outcome = "kept" // cairn already has another one, which is left alone
)

// Item is a user, a setting or the like. It never contains a secret.
type Item struct {
	Kind    string  `json:"kind"` // such as "user" or "bucket policy"
	Name    string  `json:"name"` // for a setting: its bucket
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"`
	// State is a hash of what the old store has, by which Changes notices a change there. "": it is not compared.
	State string `json:"state,omitempty"`
	// Excess is set if what cairn has in force may allow more than the old store does. For a bucket's setting, it is a
	// hash of cairn's document.
	Excess string `json:"excess,omitempty"`

	missing   bool   // cairn does not have it, and would get it with apply
	lacksDeny bool   // the group has an LDAP mapping, although cairn lacks the Deny of a directory group
	own       string // like State, for a bucket policy that cairn has instead
	public    bool   // see change
	denied    bool   // see change
	quota     int64  // in bytes

	former *formerImport // only for notifications
}

// KindBucket is the kind of the item for a bucket itself.
const KindBucket = "bucket"

// importedItem returns the item for something that is imported, with these differences.
func importedItem(kind, name string, differences ...string) Item {
	if len(differences) == 0 {
		return Item{Kind: kind, Name: name, Outcome: Imported}
	}
	return Item{Kind: kind, Name: name, Outcome: Changed, Why: strings.Join(differences, "; ")}
}

// S3 makes a request about a bucket of cairn, and returns the body of the response. An error response is a
// *site.Error.
type S3 func(ctx context.Context, r *site.Request) ([]byte, error)

// Config of an Importer. All fields are required.
type Config struct {
	Identities *iam.Service
	Directory  *directory.Service
	Account    string // canonical user ID of the account that gets the users, and as which Do acts
	Do         S3
	Check      S3 // validates a PUT request without making it; the bucket need not exist
	// Root returns the root credentials of cairn.
	Root func() (accessKey, secret string)
	// Target returns the event target of cairn with this name, or NotFound.
	Target func(ctx context.Context, name string) (*metapb.SysTarget, error)
	Quotas minioapi.Quotas
}

// Importer imports users and bucket settings. It is safe for concurrent use. After an error, repeat the call.
type Importer struct {
	cfg Config

	mu      sync.Mutex
	link    *site.Link
	product string // the last result of Detect, for link
}

// New returns an Importer.
func New(cfg Config) *Importer { return &Importer{cfg: cfg} }

// detect is Detect. Without again, it reuses the last result for a link, because Detect lists all buckets.
func (c *Importer) detect(ctx context.Context, link *site.Link, again bool) (product string, err error) {
	c.mu.Lock()
	last, product := c.link, c.product
	c.mu.Unlock()
	if !again && last == link {
		return product, nil
	}
	if product, err = Detect(ctx, link); err == nil {
		c.mu.Lock()
		c.link, c.product = link, product
		c.mu.Unlock()
	}
	return product, err
}
