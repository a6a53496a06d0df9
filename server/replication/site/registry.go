package site

import (
	"context"
	"errors"
	"net"
	"reflect"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/netutil/conns"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const (
	prefix = "sites/"
	// SitesMax is the maximum number of remote sites of a store.
	SitesMax = 64
)

// Dial opens a connection to a site.
type Dial func(ctx context.Context, addr string) (net.Conn, error)

// Config configures a Registry. Meta, Key and Now are required.
type Config struct {
	Meta rows.Meta
	Key  func(context.Context) (seal.Key, error) // seals the secret keys
	Now  func() time.Time
	Dial Dial // nil: TCP
	// Sockets bounds the buffers of the connections; nil: the kernel's limits suffice.
	Sockets *conns.Memory
	// StoreID returns the ID of this store, which rejects the requests of its own links to S3 stores. It may be nil.
	StoreID func() string
}

// Registry stores the sites, and keeps one Link to each. It is safe for concurrent use.
type Registry struct {
	cfg  Config
	gate *gate // see Gated

	mu    sync.Mutex
	links map[string]*Link
}

// row is a site as it is stored.
type row struct {
	Site   Site   `json:"site"`   // see realSite
	Sealed []byte `json:"sealed"` // Site.SecretKey
	// SealedToken is Site.SessionToken, if there is one. Format 7.
	SealedToken []byte `json:"sealed_token,omitempty"`
}

func secretPurpose(name string) string { return "secret key of site " + name }

func tokenPurpose(name string) string { return "session token of site " + name }

// New returns a Registry.
func New(cfg Config) *Registry { return &Registry{cfg: cfg, links: map[string]*Link{}} }

// Put stores a site, which then depends only on Site.Origin. Conflict: it exists, and replace is false.
func (r *Registry) Put(ctx context.Context, s Site, replace bool) error {
	return r.put(ctx, s, replace, "")
}

// PutInPlaceOf is Put for a site that takes over uses of another one, or of itself, and so depends on the same credentials.
func (r *Registry) PutInPlaceOf(ctx context.Context, s Site, former string) error {
	return r.put(ctx, s, true, former)
}

func (r *Registry) put(ctx context.Context, s Site, replace bool, former string) error {
	if err := s.Check(); err != nil {
		return err
	}
	key, err := r.cfg.Key(ctx)
	if err != nil {
		return err
	}
	s.Added = r.cfg.Now().UTC().Truncate(time.Second)
	stored := row{Site: s, Sealed: key.Seal([]byte(s.SecretKey), secretPurpose(s.Name))}
	if s.SessionToken != "" {
		stored.SealedToken = key.Seal([]byte(s.SessionToken), tokenPurpose(s.Name))
	}
	return rows.Change(ctx, r.cfg.Meta, "site", func(t *rows.Tx) error {
		all, _, err := t.Reader.IdentityPage(prefix, "", SitesMax)
		if err != nil {
			return err
		}
		switch exists, err := t.Has(prefix + s.Name); {
		case err != nil:
			return err
		case exists && !replace:
			return errs.New(errs.InvalidState, "site", s.Name, "the site exists: add --replace to change it")
		case !exists && len(all) >= SitesMax:
			return errs.Newf(errs.EntityTooLarge, "site", s.Name, "a store has at most %d sites: remove one first", SitesMax)
		}
		if err := putOrigins(t, &s, former); err != nil {
			return err
		}
		return t.Put(prefix+s.Name, &stored)
	})
}

// SetLimit changes Site.BytesPerSecond. NotFound: there is no such site.
func (r *Registry) SetLimit(ctx context.Context, name string, bytesPerSecond int64) error {
	if err := CheckLimit(name, bytesPerSecond); err != nil {
		return err
	}
	return rows.Change(ctx, r.cfg.Meta, "site", func(t *rows.Tx) error {
		stored, err := rows.Get[row](t, prefix+name)
		if err != nil {
			return err
		}
		if stored == nil {
			return notRegistered(name)
		}
		stored.Site.BytesPerSecond = bytesPerSecond
		return t.Put(prefix+name, stored)
	})
}

// Remove removes a site. The caller must have checked that nothing uses it. NotFound: there is none.
func (r *Registry) Remove(ctx context.Context, name string) error {
	return rows.Change(ctx, r.cfg.Meta, "site", func(t *rows.Tx) error {
		if exists, err := t.Has(prefix + name); err != nil {
			return err
		} else if !exists {
			return notRegistered(name)
		}
		return errors.Join(t.Remove(prefix+name), t.Remove(originsPrefix+name))
	})
}

func notRegistered(name string) error {
	return errs.New(errs.NotFound, "site", name, "no site has this name: 'cairn site list' shows the registered ones")
}

// List returns all sites in the order of their names, without their secret keys.
func (r *Registry) List(ctx context.Context) (all []Site, err error) {
	err = r.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) error {
		all = nil
		for after, more := "", true; more; {
			var page []sysstate.Identity
			if page, more, err = sys.IdentityPage(prefix, after, SitesMax); err != nil {
				return err
			}
			for _, id := range page {
				var stored row
				if err := rows.Decode("site", id.Key, id.Row.Value, &stored); err != nil {
					return err
				}
				all, after = append(all, stored.realSite()), id.Key
			}
		}
		return nil
	})
	return all, err
}

// Get returns a site with its secret key. NotFound: there is none.
func (r *Registry) Get(ctx context.Context, name string) (Site, error) {
	if !ValidName(name) {
		return Site{}, notRegistered(name)
	}
	var stored *row
	err := r.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) (err error) {
		stored, err = rows.Get[row](rows.New(sys, "site"), prefix+name)
		return err
	})
	if err != nil {
		return Site{}, err
	}
	if stored == nil {
		return Site{}, notRegistered(name)
	}
	if s := stored.realSite(); s.LacksSecret {
		return s, nil
	}
	key, err := r.cfg.Key(ctx)
	if err != nil {
		return Site{}, err
	}
	secret, err := key.Open(stored.Sealed, secretPurpose(name))
	var token []byte
	if err == nil && stored.SealedToken != nil {
		token, err = key.Open(stored.SealedToken, tokenPurpose(name))
	}
	if err != nil {
		return Site{}, errs.New(errs.Corrupt, "site", name, "its secret key cannot be decrypted: register the site again with --replace")
	}
	s := stored.realSite()
	s.SecretKey, s.SessionToken = string(secret), string(token)
	return s, nil
}

// Link returns the link to a site with its current settings. It reads these from the node's copy of the configuration,
// so callers need not keep it.
func (r *Registry) Link(ctx context.Context, name string) (*Link, error) {
	if r.gate != nil {
		return r.gate.link(ctx, name)
	}
	s, err := r.Get(ctx, name)
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.links[name]
	if err == nil && old != nil && reflect.DeepEqual(old.Site, s) {
		return old, nil
	}
	if old != nil && (err == nil || errs.Is(err, errs.NotFound)) {
		old.Close()
		delete(r.links, name)
	}
	if err != nil {
		return nil, err
	}
	l, err := r.TemporaryLink(s)
	if err != nil {
		return nil, err
	}
	if old != nil { // transfers in progress stay within the limit as well
		l.limit = old.limit
		l.limit.setLimit(s.BytesPerSecond)
	}
	if name == OldStore && s.Kind == S3 && r.cfg.StoreID != nil { // a rule may lead to another bucket of this store
		l.sender = r.cfg.StoreID()
	}
	l.registry = r
	reading := *l
	reading.keepsReading, l.reading = true, &reading
	r.links[name] = l
	return l, nil
}

// ReadingLink is Link for data that may exist only at the site. Its reads and retrievals continue when the site is stopped.
func (r *Registry) ReadingLink(ctx context.Context, name string) (*Link, error) {
	l, err := r.Link(ctx, name)
	if err != nil {
		return nil, err
	}
	return l.reading, nil
}

// TemporaryLink returns a link to a site that need not be registered. The caller must close it.
func (r *Registry) TemporaryLink(s Site) (*Link, error) {
	l, err := NewLink(s, r.cfg.Dial, r.cfg.Now)
	if err == nil {
		l.transport.DialContext = r.cfg.Sockets.Dialer(l.transport.DialContext)
	}
	return l, err
}

// Close closes the idle connections of all links.
func (r *Registry) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.links {
		l.Close()
	}
}

// OldStore is the name under which an import registers its old store.
const OldStore = "old-store"
