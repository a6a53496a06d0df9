package credentials

import (
	"context"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

// Keys in a session's context that policies do not see. They are not fields of Session, because earlier versions
// reject unknown fields, and must accept tokens and links during an upgrade.
const (
	signedInBy = "cairn:signed-in-by" // the access key or password of the sign-in
	sourceUser = "cairn:source-user"  // the account, ID and epoch of policy.Source
	originKey  = "cairn:origin"       // policy.Identity.Origin
	linkedAt   = "cairn:linked-at"    // policy.Identity.Linked, in RFC 3339
	// The IDs of group mappings.
	mappingIDs = "cairn:mappings"
)

func isHiddenKey(key string) bool {
	return key == signedInBy || key == sourceUser || key == originKey || key == linkedAt || key == mappingIDs
}

// setContextKey adds a key to a copy of the context, which other sessions may share.
func (s *Session) setContextKey(key string, values ...string) {
	all := map[string][]string{}
	maps.Copy(all, s.Context)
	all[key], s.Context = values, all
}

// DeriveFrom makes the session end with the user and the key behind the caller that creates it.
func (s *Session) DeriveFrom(who *policy.Identity) {
	if who == nil {
		return
	}
	if s.setContextKey(originKey, who.Origin); who.Source.UserID == "" {
		return
	}
	s.setContextKey(sourceUser, who.Source.Account, who.Source.UserID, strconv.Itoa(who.Source.Epoch))
	if !who.Expires.IsZero() {
		s.Until = min(s.Until, who.Expires.Unix())
	}
}

// SetGroups gives the session of a role these groups, for as long as their mappings exist.
func (s *Session) SetGroups(groups []policy.MappedGroup) {
	var ids []string
	for _, g := range groups {
		ids = append(ids, g.ID)
	}
	if ids != nil {
		s.setContextKey(mappingIDs, ids...)
	}
}

// SameCaller reports whether two sessions belong to the same caller. Users of a provider can share a role and choose
// the same session name, so their subjects count, too.
func (s *Session) SameCaller(other *Session) bool {
	return s.From == other.From && s.Role == other.Role && s.Name == other.Name && s.subject() == other.subject()
}

// subject identifies the user of an identity provider; "": the session has none.
func (s *Session) subject() string {
	for key, values := range s.Context {
		if strings.HasSuffix(key, ":sub") {
			return key + " " + strings.Join(values, " ")
		}
	}
	return ""
}

// MarkLink makes the session that of the visitors of a share link.
func (s *Session) MarkLink(created time.Time) {
	s.setContextKey(linkedAt, created.UTC().Format(time.RFC3339))
}

func (s *Session) linkTime() (at time.Time) {
	if v := s.Context[linkedAt]; len(v) == 1 {
		at, _ = time.Parse(time.RFC3339, v[0]) // MarkLink has written it
	}
	return at
}

func (s *Session) source() policy.Source {
	if v := s.Context[sourceUser]; len(v) == 3 {
		epoch, _ := strconv.Atoi(v[2]) // DeriveFrom has written it
		return policy.Source{Account: v[0], UserID: v[1], Epoch: epoch}
	}
	if s.Role == "" && s.From != "" { // created by an earlier version
		return policy.Source{Account: s.Account, UserID: s.From}
	}
	return policy.Source{}
}

// origin returns the key or password from which the session comes.
func (s *Session) origin() string {
	if v := s.Context[originKey]; len(v) == 1 {
		return v[0]
	}
	if user := s.source().UserID; user != "" {
		return iam.UnknownOrigin(user)
	}
	return ""
}

// RevocableOrigin returns the origin whose revocation ends the session, or "".
func (s *Session) RevocableOrigin() string {
	switch origin := s.origin(); {
	// holdsStill checks the configured key instead, without a lookup, which would fail in an outage.
	case iam.IsConfiguredOrigin(origin) && len(s.Context[signedInBy]) > 0:
		return ""
	case origin == "" && s.From == "" && !s.linkTime().IsZero(): // a configured key has created the link before 0.6.0
		return iam.UnknownOrigin(policy.AccountNumber(s.Account))
	default:
		return origin
	}
}

// checkSource returns the active user behind a session or, if there is no user, of, which is the result of owner.
// NotFound: the session has ended permanently. AccessDenied: it may become valid again.
func (f *Finder) checkSource(ctx context.Context, o *opened, of *policy.Identity) (_ *policy.Identity, err error) {
	if err := f.checkOrigin(ctx, o); err != nil {
		return nil, err
	}
	source, user := o.source(), of
	if source.UserID == "" {
		return of, nil
	}
	if o.Role != "" {
		if user, err = f.cfg.Identities.UserByID(ctx, source.Account, source.UserID); err != nil {
			return nil, err
		}
	}
	switch {
	case user.Source.Epoch != source.Epoch && !o.resumes:
		return nil, errs.New(errs.NotFound, "session", user.Name, "the user was disabled")
	case user.Disabled:
		return nil, errs.New(errs.AccessDenied, "session", user.Name, "the user is disabled")
	case f.expired(user):
		return nil, errs.New(errs.AccessDenied, "session", user.Name, "the service account has expired")
	}
	return user, nil
}

// checkOrigin makes a session end with the key or password from which it came. For errors, see checkSource.
func (f *Finder) checkOrigin(ctx context.Context, o *opened) error {
	origin := o.RevocableOrigin()
	if origin == "" {
		return nil
	}
	state, err := f.cfg.Identities.OriginState(ctx, origin)
	switch {
	case err != nil:
		return err
	case state == iam.OriginRevoked:
		return errs.New(errs.NotFound, "session", "", "the key or password from which it came was revoked")
	case o.resumes: // the rotation of a key must not stop a replication
		return nil
	case iam.IsConfiguredOrigin(origin):
		return f.checkStillConfigured(ctx, origin)
	case iam.IsUnknownOrigin(origin) && o.linkTime().IsZero(): // it expires within hours
		return nil
	}
	return errorOf(state)
}

func errorOf(state iam.OriginState) error {
	switch state {
	case iam.OriginValid:
		return nil
	case iam.OriginInactive:
		return errs.New(errs.AccessDenied, "session", "", "the key from which it came is disabled")
	default:
		return errs.New(errs.NotFound, "session", "", "the key or password from which it came was deleted or replaced")
	}
}

// checkStillConfigured returns AccessDenied for a key that this node does not have. Another node may still have it.
func (f *Finder) checkStillConfigured(ctx context.Context, origin string) error {
	for _, a := range *f.keys.Load() {
		if present, err := f.ConfiguredOrigin(ctx, &a.ConfiguredKey); present == origin || err != nil {
			return err
		}
	}
	return errs.New(errs.AccessDenied, "session", "", "the key from which it came is no longer in the configuration")
}

// CheckCreatorsKey returns an error if the stored key or password behind a result of EncodeIdentity no longer works.
func (f *Finder) CheckCreatorsKey(ctx context.Context, record json.RawMessage) error {
	var s Session
	if err := json.Unmarshal(record, &s); err != nil {
		return errs.Wrap(errs.Corrupt, "session", "", err)
	}
	if s.origin() == "" {
		return nil
	}
	state, err := f.cfg.Identities.OriginState(ctx, s.origin())
	if err != nil {
		return err
	}
	return errorOf(state)
}

func (f *Finder) expired(id *policy.Identity) bool {
	return !id.Expires.IsZero() && !f.Latest(f.cfg.Now()).Before(id.Expires)
}

// EncodeIdentity returns a description of a user or session without secrets, for work that continues on its behalf.
func EncodeIdentity(who *policy.Identity) (json.RawMessage, error) {
	if who.Encoded != nil {
		return who.Encoded, nil
	}
	s := &Session{Account: who.Account}
	if s.setContextKey(originKey, who.Origin); !who.Root {
		s.From = who.UserID
	}
	return json.Marshal(s)
}

// ResolveIdentity returns the present identity for a result of EncodeIdentity, even after its session has expired.
// NotFound: its user or role was deleted, or its key was revoked. AccessDenied: the user is disabled or has expired, or
// may have lost a group at an identity provider.
func (f *Finder) ResolveIdentity(ctx context.Context, record json.RawMessage) (*policy.Identity, error) {
	o := &opened{resumes: true}
	err := json.Unmarshal(record, &o.Session)
	if err == nil && o.Policy != "" {
		o.own, err = policy.ParseIdentity([]byte(o.Policy))
	}
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, "session", "", err)
	}
	id, err := f.identity(ctx, o)
	if err == nil && o.Issued == 0 { // the user had a key, so conditions on sessions do not apply
		return f.owner(ctx, &o.Session)
	}
	if err == nil {
		err = f.checkGroups(ctx, &o.Session, id.Groups)
	}
	return id, err
}

// OriginRevoked reports whether 'cairn user revoke' has ended an origin.
func (f *Finder) OriginRevoked(ctx context.Context, origin string) (bool, error) {
	state, err := f.cfg.Identities.OriginState(ctx, origin)
	return state == iam.OriginRevoked, err
}

// withContext returns a copy of an identity and its parents that has the condition keys of a session.
func withContext(id *policy.Identity, keys map[string][]string) *policy.Identity {
	if id == nil {
		return nil
	}
	c := *id
	c.Context, c.Parent = keys, withContext(id.Parent, keys)
	return &c
}
