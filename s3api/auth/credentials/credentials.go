// Package credentials finds the owner of an access key: an account of the configuration, a user, or a session. Sessions
// are not stored. A session's token contains its owner, its expiry and its limits, encrypted with a key that all nodes
// have.
//
// A session refers to its user or role by the unique ID. It ends when that user or role is deleted, even if another one
// with the same name is created. It also ends when the user behind it is disabled or deleted, or expires, and when the
// key or password from which it came is disabled, deleted, replaced or revoked.
//
// The token is encrypted with a key that is derived from the identity key and the
// session's access key. So a token works only with its own access key, and no nonce is ever used twice.
package credentials

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// Identities provides the users and roles of a store: *iam.Service. NotFound: the user or role no longer exists.
type Identities interface {
	iam.Keys
	Revocations
	IdentityKey(ctx context.Context) (seal.Key, error)
	RoleByARN(ctx context.Context, arn string) (*iam.Role, error)
	UserByID(ctx context.Context, account, userID string) (*policy.Identity, error)
	AccountIdentity(account string) *policy.Identity
	// IsLogin reports whether a user still has the password of a proof.
	IsLogin(ctx context.Context, userID, proof string) (bool, error)
	// ManagedPolicy returns a managed policy that users of the account can have.
	ManagedPolicy(ctx context.Context, account, arn string) (*policy.Policy, error)
}

// Revocations provides the records that end sessions early. *iam.Service describes the methods.
type Revocations interface {
	Mark() (mark uint64, leased bool)
	OriginState(ctx context.Context, origin string) (iam.OriginState, error)
	ConfiguredKeyRevoked(ctx context.Context, k *policy.ConfiguredKey) (bool, error)
	LastSignIn(ctx context.Context, person string) (*iam.ProviderSignIn, error)
	PutSignIn(ctx context.Context, person string, in iam.ProviderSignIn) error
}

// Account is an account of the configuration.
type Account struct {
	ID, DisplayName      string
	AccessKey, SecretKey string
}

// accountKey is the key of an account of the configuration.
type accountKey struct {
	policy.ConfiguredKey
	account string                   // canonical user ID
	name    string                   // of the account
	checked atomic.Pointer[keyCheck] // nil: never
}

func (f *Finder) newAccountKey(account, accessKey, secretKey string) *accountKey {
	key := policy.ConfiguredKey{Number: policy.AccountNumber(account), AccessKey: accessKey, Secret: secretKey}
	return &accountKey{ConfiguredKey: key, account: account, name: f.names[account]}
}

// Config of a Finder.
type Config struct {
	Accounts   []Account
	Identities Identities       // nil: there are only the accounts
	Now        func() time.Time // default time.Now
	// Time returns the store's time. A session ends when either this time or the clock has reached its end. While Time is
	// nil or the time is unknown, only the clock counts.
	Time   func() topology.Time
	Logger *slog.Logger // default none
	// RevokedHere reports whether this node's copy of the metadata has the revocation of a key; nil: it has no copy.
	RevokedHere func(*policy.ConfiguredKey) bool
}

// Finder finds the owners of access keys. It is safe for concurrent use.
type Finder struct {
	cfg      Config
	keys     atomic.Pointer[map[string]*accountKey]
	names    map[string]string // of accounts, by ID
	sessions sessions
	wrong    iam.Failures  // wrong keys at SignIn
	turn     chan struct{} // see Delay
	delayed  atomic.Int32  // attempts in Delay
}

// New returns a Finder.
func New(cfg Config) *Finder {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Time == nil {
		cfg.Time = func() topology.Time { return topology.Time{} }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	f := &Finder{cfg: cfg, turn: make(chan struct{}, 1), names: make(map[string]string, len(cfg.Accounts))}
	keys := make(map[string]*accountKey, len(cfg.Accounts))
	for _, a := range cfg.Accounts {
		f.names[a.ID] = a.DisplayName
		keys[a.AccessKey] = f.newAccountKey(a.ID, a.AccessKey, a.SecretKey)
	}
	f.keys.Store(&keys)
	return f
}

func (f *Finder) configured(accessKey string) *accountKey { return (*f.keys.Load())[accessKey] }

// SetKeys replaces the keys of an account of the configuration. Only one goroutine may call it.
func (f *Finder) SetKeys(account, accessKey, secretKey string) {
	keys := map[string]*accountKey{accessKey: f.newAccountKey(account, accessKey, secretKey)}
	for key, a := range *f.keys.Load() {
		if a.account != account {
			keys[key] = a
		}
	}
	f.keys.Store(&keys)
}

// AccessKeyOf returns the access key of an account of the configuration, or "".
func (f *Finder) AccessKeyOf(account string) string {
	for key, a := range *f.keys.Load() {
		if a.account == account {
			return key
		}
	}
	return ""
}

// Latest returns the later of now and the store's time. If the store's time is later, the clock of this node is behind,
// and must not make expired sessions valid again.
func (f *Finder) Latest(now time.Time) time.Time {
	if t := f.cfg.Time(); t.Reached(now) {
		return t.Std()
	}
	return now
}

// Account returns the account of the configuration that has an access key, without any lookup. It omits a key that was
// revoked, or of which that is not known yet. Find decides about those.
func (f *Finder) Account(accessKey string) (secret string, acct objects.Account, ok bool) {
	a := f.configured(accessKey)
	if a == nil {
		return "", acct, false
	}
	if c := a.checked.Load(); (c == nil && f.cfg.Identities != nil) || (c != nil && c.revoked) {
		return "", acct, false
	}
	return a.Secret, a.holder(), true
}

func (a *accountKey) holder() objects.Account {
	return objects.Account{ID: a.account, DisplayName: a.name, ConfiguredKey: &a.ConfiguredKey}
}

// IsConfigured reports whether an access key is in the configuration, even if it was revoked.
func (f *Finder) IsConfigured(accessKey string) bool { return f.configured(accessKey) != nil }

// AccountExists reports whether the configuration has an account with this canonical user ID.
func (f *Finder) AccountExists(id string) bool {
	_, ok := f.names[id]
	return ok
}

// AccountIDs returns the canonical user IDs of all accounts.
func (f *Finder) AccountIDs() []string { return slices.Sorted(maps.Keys(f.names)) }

// AccountName returns the display name of an account of the configuration, or "" if there is none with this ID.
func (f *Finder) AccountName(id string) string { return f.names[id] }

// Holder is the owner of an access key.
type Holder struct {
	Secret  string
	Account objects.Account      // the account, with the identity of the caller
	Used    func(service string) // call this after the secret has been verified; nil: the use is not recorded
}

// Find returns the owner of an access key. With a token, it returns a session that is valid at the given time. Errors
// are S3 errors: InvalidAccessKeyId, InvalidToken and ExpiredToken. If the owner is currently unknown, the error is of
// package errs.
func (f *Finder) Find(ctx context.Context, accessKey, token string, at time.Time) (Holder, error) {
	if token != "" {
		return f.session(ctx, accessKey, token, at)
	}
	if a := f.configured(accessKey); a != nil {
		return f.findConfigured(ctx, a)
	}
	unknown := s3err.New(s3err.InvalidAccessKeyId, "", s3err.Field{Name: "AWSAccessKeyId", Value: accessKey})
	if f.cfg.Identities == nil {
		return Holder{}, unknown
	}
	c, err := f.cfg.Identities.Credential(ctx, accessKey)
	switch {
	case errs.Is(err, errs.Corrupt):
		f.cfg.Logger.Error("cannot read access key, rejecting it until it is created again", "key", accessKey, "err", err)
		return Holder{}, unknown
	case errs.Is(err, errs.NotFound):
		return Holder{}, unknown
	case err != nil:
		return Holder{}, err
	case !c.Expires.IsZero() && f.cfg.Time().Reached(c.Expires): // the clock of this node is behind
		return Holder{}, unknown
	case !f.AccountExists(c.Identity.Account): // it was removed from the configuration
		return Holder{}, unknown
	}
	return Holder{Secret: c.Secret, Account: f.holding(c.Identity), Used: c.Used}, nil
}

// IdentityOf returns the identity of an authenticated caller, even if it has used a key of the configuration.
func (f *Finder) IdentityOf(caller objects.Account) *policy.Identity {
	if caller.Identity != nil || f.cfg.Identities == nil {
		return caller.Identity
	}
	id := f.cfg.Identities.AccountIdentity(caller.ID)
	if id == nil {
		return nil
	}
	own := *id
	own.ConfiguredKey = caller.ConfiguredKey
	return &own
}

// ConfiguredOrigin returns the origin of everything that a key of the configuration creates, or "" for nil.
func (f *Finder) ConfiguredOrigin(ctx context.Context, k *policy.ConfiguredKey) (string, error) {
	if k == nil || f.cfg.Identities == nil {
		return "", nil
	}
	key, err := f.cfg.Identities.IdentityKey(ctx)
	if err != nil {
		return "", err
	}
	return iam.ConfiguredOrigin(&key, k), nil
}

// ConfiguredOrigins returns the origins of the keys that are in the configuration now, by their access keys.
func (f *Finder) ConfiguredOrigins(ctx context.Context) (all map[string]string, err error) {
	all = map[string]string{}
	for accessKey, a := range *f.keys.Load() {
		if all[accessKey], err = f.ConfiguredOrigin(ctx, &a.ConfiguredKey); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Number returns the number of the account that owns an access key. NotFound: there is no such key, or it belongs to a
// session, of which only the token contains the account.
func (f *Finder) Number(ctx context.Context, accessKey string) (string, error) {
	if a := f.configured(accessKey); a != nil {
		return policy.AccountNumber(a.account), nil
	}
	if f.cfg.Identities == nil {
		return "", errs.New(errs.NotFound, "credentials", accessKey, "there is no such access key")
	}
	c, err := f.cfg.Identities.Credential(ctx, accessKey)
	if err != nil {
		return "", err
	}
	return c.Identity.Number, nil
}

// holding returns the account of an identity, including the identity.
func (f *Finder) holding(id *policy.Identity) objects.Account {
	return objects.Account{ID: id.Account, DisplayName: f.names[id.Account], Identity: id}
}
