package credentials

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Session is the content of a token. It does not change after a token has been created for it.
type Session struct {
	Account string `json:"a"`           // canonical user ID
	From    string `json:"f,omitempty"` // unique ID of the user or role of the session; "": the account itself
	Role    string `json:"r,omitempty"` // ARN of the role; "": not a role session
	// Name is that of a role session or of a federated user; "": the session has the identity of its owner.
	Name string `json:"n,omitempty"`

	Issued int64 `json:"i"` // seconds since 1970
	Until  int64 `json:"u"`

	Policy     string              `json:"p,omitempty"` // JSON policy that limits the session
	PolicyARNs []string            `json:"m,omitempty"` // managed policies that limit the session
	Tags       []policy.Tag        `json:"t,omitempty"`
	Context    map[string][]string `json:"c,omitempty"` // condition keys, see policy.Identity
}

// PackedBytesMax limits the compressed content of a token, because tokens are sent in headers and URLs.
const PackedBytesMax = 4 << 10

// formatSession is the first byte of the sealed content. A cairn version rejects unknown formats, because they may
// contain limits that it does not know.
const formatSession = 1

// purposeSession and the labels separate the values that are derived from the same key.
const (
	purposeSession = "session token"
	labelToken     = "cairn: session token, 1"
	labelSecret    = "cairn: secret of a session, 1"
)

// Temporary contains the credentials of a session.
type Temporary struct {
	AccessKey, SecretKey, Token string
	PackedPercent               int // of PackedBytesMax
}

// Issue creates credentials for a session. EntityTooLarge: the policies and tags are too large for a token.
func (f *Finder) Issue(ctx context.Context, s *Session) (Temporary, error) {
	var t Temporary
	packed, err := pack(s)
	if err != nil {
		return t, err
	}
	t.PackedPercent = (100*len(packed) + PackedBytesMax - 1) / PackedBytesMax
	if len(packed) > PackedBytesMax {
		return t, errs.Newf(errs.EntityTooLarge, "session", "", "%d%%", t.PackedPercent)
	}
	key, err := f.cfg.Identities.IdentityKey(ctx)
	if err != nil {
		return t, err
	}
	var random [10]byte
	rand.Read(random[:]) // never fails
	t.AccessKey = "ASIA" + base32.StdEncoding.EncodeToString(random[:])
	t.SecretKey = secretOf(&key, t.AccessKey)
	t.Token = base64.RawURLEncoding.EncodeToString(tokenKey(&key, t.AccessKey).Seal(packed, purposeSession))
	return t, nil
}

// ConsoleProof returns the value with which a browser shows that it has signed in to the console as a session. It
// follows neither from the token, which is in every presigned URL, nor from the session's secret.
func (f *Finder) ConsoleProof(ctx context.Context, accessKey string) (string, error) {
	key, err := f.cfg.Identities.IdentityKey(ctx)
	if err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(derive(&key, "cairn console cookie", accessKey)), nil
}

func derive(key *seal.Key, label, accessKey string) []byte {
	h := hmac.New(sha256.New, key[:])
	h.Write([]byte(label + "\x00" + accessKey))
	return h.Sum(nil)
}

// tokenKey returns the key that seals the only token of an access key. So a token works only with its own access key,
// and no nonce is ever used twice.
func tokenKey(key *seal.Key, accessKey string) seal.Key {
	return seal.Key(derive(key, labelToken, accessKey))
}

// secretOf returns the secret of a session's access key. It has 40 characters, as at AWS.
func secretOf(key *seal.Key, accessKey string) string {
	return base64.StdEncoding.EncodeToString(derive(key, labelSecret, accessKey)[:30])
}

func pack(s *Session) ([]byte, error) {
	b := bytes.NewBuffer([]byte{formatSession})
	w, err := flate.NewWriter(b, flate.BestCompression)
	if err != nil {
		return nil, err
	}
	err = errors.Join(json.NewEncoder(w).Encode(s), w.Close())
	return b.Bytes(), err
}

// unpackedBytesMax limits the uncompressed size of a token. AWS's limits for policies and tags allow a tenth of it.
const unpackedBytesMax = 1 << 20

func unpack(b []byte) (*Session, error) {
	if len(b) == 0 || b[0] != formatSession {
		return nil, errors.New("the token is of another release")
	}
	d := json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(b[1:])), unpackedBytesMax))
	d.DisallowUnknownFields()
	s := new(Session)
	return s, d.Decode(s)
}

// sessionsMax limits the number of remembered sessions. Each uses at most some ten KiB.
const sessionsMax = 1000

// sessions remembers the content of tokens by access key and token. It contains only tokens that this store has
// created.
type sessions struct {
	mu sync.RWMutex
	m  map[string]*opened
}

// opened is a session with a decrypted token.
type opened struct {
	Session
	secret  string
	own     *policy.Policy // s.Policy; nil: none
	last    atomic.Pointer[built]
	checked atomic.Pointer[checked]
	// resumes means that it is valid again when its user is enabled.
	resumes bool
}

// checked is the identity of a session that was valid at a mark of the identities.
type checked struct {
	mark     uint64
	keys     *map[string]*accountKey // of the configuration
	identity *policy.Identity
}

// built is the identity of a session, together with the user or role from which it was created.
type built struct {
	of       *policy.Identity
	limits   []*policy.Policy // s.PolicyARNs
	identity *policy.Identity
}

// aheadMax is the maximum error of two clocks together: the clock of the node that created a session can be ahead, and
// the client's clock can be behind.
const aheadMax = 2 * sigv4.SkewMax

// holds reports whether a session has begun and not ended. A session from the future was created by a clock that was
// ahead, and would last longer by that difference.
func (f *Finder) holds(s *Session, at time.Time) bool {
	at = f.Latest(at.Add(sigv4.SkewMax)).Add(-sigv4.SkewMax) // a client's clock can be behind by this much
	return at.Unix() < s.Until && s.Issued <= at.Add(aheadMax).Unix()
}

// session returns the owner of a session.
func (f *Finder) session(ctx context.Context, accessKey, token string, at time.Time) (Holder, error) {
	o, err := f.open(ctx, accessKey, token)
	if err == nil && !f.holds(&o.Session, at) {
		return Holder{}, s3err.New(s3err.ExpiredToken, "", s3err.Field{Name: "Token-0", Value: errs.Clip(token)})
	}
	var id *policy.Identity
	if err == nil {
		id, err = f.current(ctx, o)
	}
	if err == nil {
		err = f.holdsStill(ctx, &o.Session)
	}
	switch errs.KindOf(err) {
	case errs.InvalidArgument, errs.NotFound, errs.AccessDenied, errs.Corrupt:
		return Holder{}, &s3err.Error{Code: s3err.InvalidToken, Fields: []s3err.Field{{Name: "Token-0", Value: errs.Clip(token)}}, Err: err}
	}
	if err != nil {
		return Holder{}, err
	}
	return Holder{Secret: o.secret, Account: f.holding(id)}, nil
}

// current is identity for each request of a session. It looks nothing up while no identity changes.
func (f *Finder) current(ctx context.Context, o *opened) (*policy.Identity, error) {
	mark, leased := f.cfg.Identities.Mark()
	keys := f.keys.Load()
	if c := o.checked.Load(); leased && c != nil && c.mark == mark && c.keys == keys && !f.expired(c.identity) {
		return c.identity, nil
	}
	id, err := f.identity(ctx, o)
	if err == nil && leased {
		o.checked.Store(&checked{mark, keys, id})
	}
	return id, err
}

// open decrypts a token. InvalidArgument: the store has not created it for this access key.
func (f *Finder) open(ctx context.Context, accessKey, token string) (*opened, error) {
	bad := func(why string) error { return errs.New(errs.InvalidArgument, "session token", accessKey, why) }
	if f.cfg.Identities == nil || f.configured(accessKey) != nil || !strings.HasPrefix(accessKey, "ASIA") {
		return nil, bad("the access key is none of a session, and has no token")
	}
	id := accessKey + "\x00" + token
	f.sessions.mu.RLock()
	o := f.sessions.m[id]
	f.sessions.mu.RUnlock()
	if o != nil {
		return o, nil
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(sealed) > PackedBytesMax+64 {
		return nil, bad("it is no token of this store, or is cut off")
	}
	key, err := f.cfg.Identities.IdentityKey(ctx)
	if err != nil {
		return nil, err
	}
	packed, err := tokenKey(&key, accessKey).Open(sealed, purposeSession)
	if err != nil {
		return nil, bad("it is of another access key or another store, or was altered")
	}
	s, err := unpack(packed)
	if err != nil {
		return nil, bad("it contains fields that this version does not know: " + err.Error())
	}
	o = &opened{Session: *s, secret: secretOf(&key, accessKey)}
	if s.Policy != "" {
		if o.own, err = policy.ParseIdentity([]byte(s.Policy)); err != nil {
			return nil, bad("this release does not know all of its session policy: " + err.Error())
		}
	}
	f.sessions.mu.Lock()
	defer f.sessions.mu.Unlock()
	if f.sessions.m == nil || len(f.sessions.m) >= sessionsMax {
		f.sessions.m = make(map[string]*opened)
	}
	f.sessions.m[strings.Clone(id)] = o
	return o, nil
}

// Session returns the content of a session's token, so that other credentials can be issued for the same user or role.
// These credentials continue when the user chooses a new password. Errors are those of package errs: InvalidArgument
// means that the token is not valid.
func (f *Finder) Session(ctx context.Context, accessKey, token string) (Session, error) {
	o, err := f.open(ctx, accessKey, token)
	if err != nil {
		return Session{}, err
	}
	return o.withoutSignIn(), nil
}

func (s *Session) withoutSignIn() Session {
	c := *s
	c.Context = maps.Clone(s.Context)
	delete(c.Context, signedInBy)
	return c
}

// identity returns the identity of a session with the current state of its user, role and policies. NotFound: the user
// or role was deleted, even if it was created again. For other errors, see checkSource.
func (f *Finder) identity(ctx context.Context, o *opened) (*policy.Identity, error) {
	of, err := f.owner(ctx, &o.Session)
	if err != nil {
		return nil, err
	}
	user, err := f.checkSource(ctx, o, of)
	if err != nil {
		return nil, err
	}
	var limits []*policy.Policy
	for _, arn := range o.PolicyARNs {
		p, err := f.cfg.Identities.ManagedPolicy(ctx, o.Account, arn)
		if errs.Is(err, errs.NotFound) {
			p = policy.Broken() // the policy that limited the session no longer exists
		} else if err != nil {
			return nil, err
		}
		limits = append(limits, p)
	}
	if b := o.last.Load(); b != nil && b.of == of && b.identity.Expires.Equal(user.Expires) && slices.Equal(b.limits, limits) {
		return b.identity, nil
	}
	id := o.Session.identity(of)
	id.Origin, id.Expires = o.origin(), user.Expires
	if id.Encoded, err = json.Marshal(o.withoutSignIn()); err != nil {
		return nil, err
	}
	id.Session = slices.Clone(limits)
	if o.own != nil {
		id.Session = append(id.Session, o.own.Named("session policy"))
	}
	if o.federated() {
		if err := confine(id); err != nil {
			return nil, err
		}
	}
	o.last.Store(&built{of, limits, id})
	return id, nil
}

// confine turns the identity of a token's issuer into that of a federated user, who has only the permissions that the
// session policies allow. This also applies to sessions of the account itself.
func confine(id *policy.Identity) error {
	if len(id.Session) == 0 {
		id.Session = []*policy.Policy{new(policy.Policy)} // allows nothing
	}
	if !id.Root {
		return nil
	}
	all, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`))
	id.Root, id.Policies = false, []*policy.Policy{all}
	return err
}

// owner returns the current state of the user, role or account of a session.
func (f *Finder) owner(ctx context.Context, s *Session) (*policy.Identity, error) {
	gone := errs.New(errs.NotFound, "session", cmp.Or(s.From, s.Account), "whose session it was is gone")
	switch {
	case !f.AccountExists(s.Account):
		return nil, gone
	case s.Role != "":
		role, err := f.cfg.Identities.RoleByARN(ctx, s.Role)
		if err != nil {
			return nil, err
		}
		if role.ID != s.From || role.Account != s.Account {
			return nil, gone
		}
		return role.Identity, nil
	case s.From != "":
		return f.cfg.Identities.UserByID(ctx, s.Account, s.From)
	}
	if id := f.cfg.Identities.AccountIdentity(s.Account); id != nil {
		return id, nil
	}
	return nil, gone
}

// federated reports whether the session belongs to a federated user, who has only the permissions that the session
// policies allow.
func (s *Session) federated() bool { return s.Role == "" && s.Name != "" }

// identity returns the identity of the session of a user, role or account.
func (s *Session) identity(of *policy.Identity) *policy.Identity {
	id := *of
	id.Context = map[string][]string{
		"aws:tokenissuetime":         {time.Unix(s.Issued, 0).UTC().Format(time.RFC3339)},
		"aws:multifactorauthpresent": {"false"},
	}
	for name, values := range s.Context {
		if !isHiddenKey(name) {
			id.Context[name] = values
		}
	}
	id.Source, id.Linked, id.Parent = s.source(), s.linkTime(), withContext(of.Parent, id.Context)
	switch {
	case s.Role != "":
		_, role, _ := strings.Cut(s.Role, ":role/")
		role = role[strings.LastIndexByte(role, '/')+1:]
		id.Type, id.RoleARN, id.ARN, id.UserID = "AssumedRole", s.Role, "arn:aws:sts::"+of.Number+":assumed-role/"+role+"/"+s.Name, s.From+":"+s.Name
		if ids := s.Context[mappingIDs]; len(ids) > 0 {
			id.AddGroups(of.RoleGroups, func(g policy.MappedGroup) bool { return slices.Contains(ids, g.ID) })
		}
	case s.federated():
		id.Type, id.ARN, id.UserID, id.Name = "FederatedUser", "arn:aws:sts::"+of.Number+":federated-user/"+s.Name, of.Number+":"+s.Name, ""
		id.Username, id.Parent = "", withContext(of, id.Context)
	}
	if len(s.Tags) > 0 {
		id.Tags = slices.Clone(s.Tags)
		for _, t := range of.Tags {
			if !slices.ContainsFunc(s.Tags, func(own policy.Tag) bool { return strings.EqualFold(own.Key, t.Key) }) {
				id.Tags = append(id.Tags, t)
			}
		}
	}
	return &id
}

// Identity returns the identity that a session's credentials have. NotFound: the session has ended with its user or
// role. AccessDenied: its user is disabled or has expired, which may change.
func (f *Finder) Identity(ctx context.Context, s *Session) (*policy.Identity, error) {
	return f.identity(ctx, &opened{Session: *s})
}
