package s3api

import (
	"context"
	"crypto/rand"
	"net/url"
	"slices"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/objects"
)

// Local makes requests about buckets within the process, so that settings from other sources pass the same checks as
// those of clients. It is safe for concurrent use.
type Local struct{ client *client.Client }

// NewLocal returns a Local that acts as an account. It ignores cfg.Accounts. If b is nil, it only checks requests that
// create a bucket or put a setting, as if the bucket existed without settings.
func NewLocal(cfg Config, b Backend, acct objects.Account) (*Local, error) {
	keys := sigv4.Keys{AccessKey: "local", SecretKey: rand.Text()} // only this handler accepts them
	cfg.Accounts = func(string) (string, objects.Account, bool) { return keys.SecretKey, acct, true }
	if b == nil {
		b = dryRunBackend{}
	}
	h, err := New(cfg, b)
	if err != nil {
		return nil, err
	}
	cfg = h.(*handler).cfg // with its defaults
	c := client.New(&url.URL{Host: "localhost"}, cfg.Region, keys, client.HandlerTransport(h), cfg.Now)
	return &Local{c.WithPatience(0)}, nil
}

// Do makes a request and returns the body of the response. An error response is a *client.Error.
func (l *Local) Do(ctx context.Context, r *client.Request) ([]byte, error) {
	_, body, err := l.client.Do(SignedHere(ctx), r, client.RecordedBytesMax)
	return body, err
}

// dryRunBackend accepts the creation and the settings of buckets, and stores nothing. It has no other methods of
// Backend.
type dryRunBackend struct{ Backend }

func (dryRunBackend) HeadBucket(_ context.Context, acct objects.Account, name string) (objects.Bucket, error) {
	return objects.Bucket{Name: name, Owner: acct.ID}, nil
}

func (dryRunBackend) CreateBucket(context.Context, objects.Account, string, objects.BucketOptions) error {
	return nil
}

func (dryRunBackend) PutBucketVersioning(context.Context, objects.Account, string, bool) error {
	return nil
}

func (dryRunBackend) PutBucketLock(context.Context, objects.Account, string, objects.LockConfig) error {
	return nil
}

func (dryRunBackend) PutBucketLifecycle(context.Context, objects.Account, string, *metapb.LifecycleConfig) error {
	return nil
}

func (dryRunBackend) PutBucketNotification(context.Context, objects.Account, string, *metapb.NotificationConfig) error {
	return nil
}

func (dryRunBackend) PutBucketTags(context.Context, objects.Account, string, []*metapb.KV) error {
	return nil
}

func (dryRunBackend) PutBucketPublicAccessBlock(context.Context, objects.Account, string, *objects.PublicAccessBlock) error {
	return nil
}

func (dryRunBackend) PutBucketOwnershipControls(context.Context, objects.Account, string, string) error {
	return nil
}

func (dryRunBackend) PutBucketACL(context.Context, objects.Account, string, *objects.ACLInput) error {
	return nil
}

func (dryRunBackend) PutBucketSetting(context.Context, objects.Account, string, string, []byte) error {
	return nil
}

func (dryRunBackend) DeleteBucketSetting(context.Context, objects.Account, string, string) error {
	return nil
}

func (dryRunBackend) PutBucketTiering(context.Context, objects.Account, string, *metapb.TieringConfig) error {
	return nil
}

func (dryRunBackend) LogTarget(context.Context, objects.Bucket, string) error { return nil }

// ValidateReplication checks a replication configuration, which a Local without a backend cannot, against the names of
// the registered sites. present is the bucket's configuration, or nil. It returns the rules to store.
func ValidateReplication(doc []byte, present *metapb.ReplicationConfig, sites []string) (*metapb.ReplicationConfig, error) {
	cfg, err := replicationConfig(doc)
	if err != nil {
		return nil, err
	}
	for _, rule := range cfg.Rules {
		if rule.Site != "" && !slices.Contains(sites, rule.Site) {
			return nil, badRule("The site '%s' is not registered: see 'cairn site add --help'.", rule.Site)
		}
	}
	return cfg, completeRules(cfg, present, sites)
}
