// Package links stores share links: addresses at which anyone can read one object, or the files of one folder, for up
// to a year.
//
// Presigned URLs expire with the session that signs them, so a link is a record of its own. It contains the session of
// its creator, and each access gets short-lived credentials of that session. S3 checks them like any others, so a link
// permits what its creator may read at that moment: it stops working with the creator, with the key or password
// of the sign-in, with the permission, and under a public access block.
// Policies see its requests as presigned, and can deny policy.ShareAction. The credentials never
// leave the server.
//
// Records are rows of the system group, next to those of users, alarms and the audit trail (package rows). So links are
// part of backups, and every node rejects a revoked link as soon as the revocation returns.
//
//	links/ID    Link, with the SHA-256 of the secret
//
// A token is the ID and the secret, both random. The ID finds the row, and digests are compared in constant time.
package links

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Limits of links.
const (
	LifetimeMax  = 366 * 24 * time.Hour
	ownMax       = 1000   // of one creator
	storeMax     = 10_000 // of the whole store
	nameBytesMax = 1024
)

// Link is a share link.
type Link struct {
	ID      string    `json:"id"`
	Bucket  string    `json:"bucket"`
	Key     string    `json:"key"` // of the object, or the prefix of all keys in the folder
	Folder  bool      `json:"folder,omitempty"`
	Version string    `json:"version,omitempty"` // of the object; empty: the current one
	Created time.Time `json:"created"`
	Until   time.Time `json:"until"`
	By      string    `json:"by"` // ARN of the creator

	Session credentials.Session `json:"session"` // the link has its permissions
	Digest  []byte              `json:"digest"`  // SHA-256 of the secret
	// BucketID tells the bucket from a later one of the same name. It is 0 in links from before format 4.
	BucketID uint64 `json:"bucket_id,omitempty"`
	// Renewed is when an identity provider last vouched for the creator. It is zero for other creators, and in links from
	// before format 4 until their next visit.
	Renewed time.Time `json:"renewed,omitzero"`

	// Suspended is a result of List: the link does not work because of its creator's state, but may work again.
	Suspended bool `json:"-"`
}

// Normalize ends the key of a folder with a slash, so that the link does not open folders with longer names.
func (l *Link) Normalize() {
	if l.Folder && l.Key != "" && !strings.HasSuffix(l.Key, "/") {
		l.Key += "/"
	}
}

// bucketReplaced reports whether another bucket has got the name of the link's bucket.
func (l *Link) bucketReplaced(r sysstate.Reader) (bool, error) {
	const skew = time.Minute // between the clocks that have dated the link and the bucket
	switch b, err := r.BucketByName(l.Bucket); {
	case errs.Is(err, errs.NoSuchBucket):
		return false, nil
	case err != nil:
		return false, err
	case l.BucketID != 0:
		return b.Id != l.BucketID, nil
	default:
		return b.CreatedMs > l.Created.Add(skew).UnixMilli(), nil
	}
}

// visitorSession returns the session with which visitors act.
func (l *Link) visitorSession() *credentials.Session {
	session := l.Session
	session.MarkLink(l.Created)
	return &session
}

// Origin returns the key or password with whose revocation the link ends, or "".
func (l *Link) Origin() string { return l.visitorSession().RevocableOrigin() }

// Scope says whose links a caller may see or revoke.
type Scope int

// Scopes.
const (
	Own Scope = iota
	OfAccount
	OfStore
)

// Sessions creates credentials: *credentials.Finder.
type Sessions interface {
	Session(ctx context.Context, accessKey, token string) (credentials.Session, error)
	Issue(ctx context.Context, s *credentials.Session) (credentials.Temporary, error)
	Identity(ctx context.Context, s *credentials.Session) (*policy.Identity, error)
	Latest(now time.Time) time.Time
}

// Config configures a Store. Everything except Time and the limits is required.
type Config struct {
	Meta     rows.Meta
	Sessions Sessions
	Now      func() time.Time
	Time     func() topology.Time // the store's time, by which rows of expired links are removed; nil: they stay
	OwnMax   int                  // links of one creator; default 1000
	StoreMax int                  // links of the store; default 10,000
}

// Store stores the links. It is safe for concurrent use.
type Store struct {
	cfg Config

	issueLock *semaphore.Weighted   // held while credentials are issued; it protects issued
	issued    map[string]issuedKeys // by the links' IDs
}

// issuedKeys are the credentials that visitors of a link share.
type issuedKeys struct {
	keys  sigv4.Keys
	until time.Time // then, new ones are issued
}

// New returns a Store.
func New(cfg Config) *Store {
	if cfg.OwnMax == 0 {
		cfg.OwnMax = ownMax
	}
	if cfg.StoreMax == 0 {
		cfg.StoreMax = storeMax
	}
	return &Store{cfg: cfg, issueLock: semaphore.NewWeighted(1), issued: map[string]issuedKeys{}}
}

const (
	operation = "share link"
	prefix    = "links/"
	idChars   = 16 // of base32
	sweepMax  = 100
)

// IDOf returns the part of a token that is not secret.
func IDOf(token string) string { return token[:min(len(token), idChars)] }

// Create stores a link to what l names, with the permissions of a session. It returns the link with its token, which is
// not stored. Errors: InvalidArgument; EntityTooLarge: there are too many links.
func (s *Store) Create(ctx context.Context, by sigv4.Keys, l Link, lasts time.Duration) (Link, string, error) {
	if lasts < time.Minute || lasts > LifetimeMax {
		return l, "", errs.New(errs.InvalidArgument, operation, "", "a link is valid for one minute to one year: choose another expiration date")
	}
	if l.Bucket == "" || strings.Contains(l.Bucket, "/") || l.Key == "" && !l.Folder || len(l.Key) > nameBytesMax || l.Folder && l.Version != "" {
		return l, "", errs.New(errs.InvalidArgument, operation, "", "specify a file or a folder of a bucket")
	}
	session, err := s.cfg.Sessions.Session(ctx, by.AccessKey, by.Token)
	if err != nil {
		return l, "", err
	}
	l.Normalize()
	secret := rand.Text()
	digest := sha256.Sum256([]byte(secret))
	l.ID, l.Session, l.Digest = rand.Text()[:idChars], session, digest[:]
	l.Created = s.cfg.Now().UTC().Truncate(time.Second)
	l.Until = l.Created.Add(lasts)
	if session.OfProvider() {
		l.Renewed = l.Created
	}
	if err = s.add(ctx, &l, nil); errs.Is(err, errs.EntityTooLarge) {
		var ended map[string]bool
		if _, ended, err = s.partition(ctx, func(*Link) bool { return true }); err == nil {
			err = s.add(ctx, &l, ended)
		}
	}
	return l, l.ID + secret, err
}

// add stores a link within the limits. It removes expired links, and those whose IDs are in ended.
func (s *Store) add(ctx context.Context, l *Link, ended map[string]bool) error {
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		all, err := readLinks(t)
		if err != nil {
			return err
		}
		own, ofAccount := 0, 0
		var over []string
		for _, o := range all {
			switch {
			case ended[o.ID], s.cfg.Time != nil && s.cfg.Time().Reached(o.Until):
				over = append(over, o.ID)
			case sameCreator(o.Session, l.Session):
				own++
				ofAccount++
			case o.Session.Account == l.Session.Account:
				ofAccount++
			}
		}
		switch {
		case own >= s.cfg.OwnMax:
			return errs.Newf(errs.EntityTooLarge, operation, "", "a user can have %d links: revoke some first", s.cfg.OwnMax)
		case len(all)-len(over) >= s.cfg.StoreMax && ofAccount >= s.cfg.OwnMax: // no account can take the places of all others
			return errs.Newf(errs.EntityTooLarge, operation, "", "the store has reached its limit of %d links: revoke some, or ask an administrator", s.cfg.StoreMax)
		}
		for _, id := range over[:min(len(over), sweepMax)] {
			if err := t.Remove(prefix + id); err != nil {
				return err
			}
		}
		b, err := t.Reader.BucketByName(l.Bucket)
		if err != nil && !errs.Is(err, errs.NoSuchBucket) {
			return err
		}
		l.BucketID = b.GetId()
		return t.Put(prefix+l.ID, l)
	})
}

// sameCreator ignores the names of sessions, which callers can choose.
func sameCreator(a, b credentials.Session) bool {
	a.Name = b.Name
	return a.Account == b.Account && a.SameCaller(&b)
}

// readLinks returns all links. It skips damaged rows: they open nothing.
func readLinks(t *rows.Tx) (all []Link, err error) {
	for after, more := "", true; more; {
		var page []sysstate.Identity
		if page, more, err = t.Reader.IdentityPage(prefix, after, 1000); err != nil {
			return nil, err
		}
		for _, row := range page {
			var l Link
			if rows.Decode(operation, row.Key, row.Row.Value, &l) == nil {
				all = append(all, l)
			}
			after = row.Key
		}
	}
	return all, nil
}

// List returns the links in a caller's scope that have not ended, the newest first.
func (s *Store) List(ctx context.Context, by sigv4.Keys, scope Scope) ([]Link, error) {
	session, err := s.cfg.Sessions.Session(ctx, by.AccessKey, by.Token)
	if err != nil {
		return nil, err
	}
	all, _, err := s.partition(ctx, func(l *Link) bool { return mayManage(&session, scope, l) && !s.expired(l) })
	slices.SortStableFunc(all, func(a, b Link) int { return b.Created.Compare(a.Created) })
	return all, err
}

// partition divides the selected links into those that remain, and the IDs of those that have ended with their creators
// or buckets.
func (s *Store) partition(ctx context.Context, selected func(*Link) bool) (remaining []Link, ended map[string]bool, err error) {
	var all []Link
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		ended = map[string]bool{}
		all, err = readLinks(rows.New(r, operation))
		all = slices.DeleteFunc(all, func(l Link) bool { return !selected(&l) })
		for i := 0; i < len(all) && err == nil; i++ {
			ended[all[i].ID], err = all[i].bucketReplaced(r)
		}
		return err
	})
	for _, l := range all {
		if ended[l.ID] {
			continue
		}
		switch _, err := s.cfg.Sessions.Identity(ctx, l.visitorSession()); {
		case errs.Is(err, errs.NotFound):
			ended[l.ID] = true
		case err == nil, errs.Is(err, errs.AccessDenied), errs.Is(err, errs.Corrupt):
			l.Suspended = err != nil || s.needsRenewal(&l)
			remaining = append(remaining, l)
		default:
			return nil, nil, err
		}
	}
	return remaining, ended, err
}

// mayManage reports whether a link is in the scope of a session.
func mayManage(by *credentials.Session, scope Scope, l *Link) bool {
	own := by.SameCaller(&l.Session)
	return scope == OfStore || by.Account == l.Session.Account && (own || scope == OfAccount)
}

// Revoke ends a link. When it returns, every node rejects the link. NotFound: there is no link with that ID in the
// caller's scope.
func (s *Store) Revoke(ctx context.Context, by sigv4.Keys, scope Scope, id string) error {
	session, err := s.cfg.Sessions.Session(ctx, by.AccessKey, by.Token)
	if err != nil {
		return err
	}
	missing := errs.New(errs.NotFound, operation, id, "there is no such link: it has expired or was revoked")
	if len(id) != idChars {
		return missing
	}
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		l, err := rows.Get[Link](t, prefix+id)
		if err != nil {
			return err
		}
		if l == nil || !mayManage(&session, scope, l) {
			return missing
		}
		return t.Remove(prefix + id)
	})
}

// expired uses the later of the clock and the store's time, like sessions.
func (s *Store) expired(l *Link) bool { return !s.cfg.Sessions.Latest(s.cfg.Now()).Before(l.Until) }

// Open returns the link of a token, and credentials with the permissions that its creator has now. NotFound: there is
// no such link, or it has expired.
func (s *Store) Open(ctx context.Context, token string) (Link, sigv4.Keys, error) {
	missing := errs.New(errs.NotFound, operation, "", "there is no such link: it has expired or was revoked")
	if len(token) <= idChars || len(token) > 100 || strings.Trim(token, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") != "" {
		return Link{}, sigv4.Keys{}, missing
	}
	id, secret := token[:idChars], token[idChars:]
	var l *Link
	var replaced, undated bool
	err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		if l, err = rows.Get[Link](rows.New(r, operation), prefix+id); err == nil && l != nil {
			replaced, err = l.bucketReplaced(r)
		}
		if err == nil && l != nil {
			undated = l.lacksRenewal()
		}
		return err
	})
	if err != nil {
		return Link{}, sigv4.Keys{}, err
	}
	if l == nil {
		l = &Link{Digest: make([]byte, sha256.Size)} // compared anyway, so that the time reveals nothing
	}
	digest := sha256.Sum256([]byte(secret))
	if subtle.ConstantTimeCompare(digest[:], l.Digest) != 1 || s.expired(l) || s.needsRenewal(l) || replaced {
		return Link{}, sigv4.Keys{}, missing
	}
	if undated {
		if err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return s.renew(t, []Link{*l}) }); err != nil {
			return Link{}, sigv4.Keys{}, err
		}
	}
	l.Normalize() // earlier versions did not
	keys, err := s.keys(ctx, l)
	return *l, keys, err
}

const (
	keysLifetime  = 12 * time.Hour // a download may take that long
	keysReuseTime = time.Hour
	issuedMax     = 1000
)

// keys returns credentials for a link. Visitors share them for a while, because the store remembers only a limited
// number of issued sessions.
func (s *Store) keys(ctx context.Context, l *Link) (sigv4.Keys, error) {
	now := s.cfg.Now()
	if err := s.issueLock.Acquire(ctx, 1); err != nil {
		return sigv4.Keys{}, err
	}
	defer s.issueLock.Release(1)
	if k, ok := s.issued[l.ID]; ok && now.Before(k.until) {
		return k.keys, nil
	}
	k, err := s.issue(ctx, l)
	if err != nil {
		return sigv4.Keys{}, err
	}
	maps.DeleteFunc(s.issued, func(_ string, k issuedKeys) bool { return !now.Before(k.until) })
	if len(s.issued) >= issuedMax {
		clear(s.issued)
	}
	s.issued[l.ID] = issuedKeys{k, now.Add(keysReuseTime)}
	return k, nil
}

func (s *Store) issue(ctx context.Context, l *Link) (sigv4.Keys, error) {
	session := l.visitorSession()
	session.Until = s.cfg.Now().Add(keysLifetime).Unix()
	t, err := s.cfg.Sessions.Issue(ctx, session)
	return sigv4.Keys{AccessKey: t.AccessKey, SecretKey: t.SecretKey, Token: t.Token}, err
}

// Preview returns the credentials that visitors would have if the caller created a link now.
func (s *Store) Preview(ctx context.Context, by sigv4.Keys) (sigv4.Keys, error) {
	session, err := s.cfg.Sessions.Session(ctx, by.AccessKey, by.Token)
	if err != nil {
		return sigv4.Keys{}, err
	}
	return s.issue(ctx, &Link{Session: session, Created: s.cfg.Now()})
}
