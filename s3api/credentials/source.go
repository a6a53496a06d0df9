package credentials

import (
	"context"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/policy"
	"cairn/storage/errs"
)

// Keys in a session's context that policies do not see. They are not fields of Session, because earlier versions
// reject unknown fields, and must accept tokens and links during an upgrade.
const (
	signedInBy = "cairn:signed-in-by" // the access key or password of the sign-in
	sourceUser = "cairn:source-user"  // the account, ID and epoch of policy.Source
	linkedAt   = "cairn:linked-at"    // policy.Identity.Linked, in RFC 3339
	// The IDs of group mappings. They exist only from format 4 on, so no node ignores a Deny in their groups.
	mappingIDs = "cairn:mappings"
)

func isHiddenKey(key string) bool {
	return key == signedInBy || key == sourceUser || key == linkedAt || key == mappingIDs
}

// setContextKey adds a key to a copy of the context, which other sessions may share.
func (s *Session) setContextKey(key string, values ...string) {
	all := map[string][]string{}
	maps.Copy(all, s.Context)
	all[key], s.Context = values, all
}

// DeriveFrom makes the session end with the user behind the caller that creates it.
func (s *Session) DeriveFrom(who *policy.Identity) {
	if who == nil || who.Source.UserID == "" {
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
	subject := func(s *Session) string {
		for key, values := range s.Context {
			if strings.HasSuffix(key, ":sub") {
				return key + " " + strings.Join(values, " ")
			}
		}
		return ""
	}
	return s.From == other.From && s.Role == other.Role && s.Name == other.Name && subject(s) == subject(other)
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

// checkSource returns an error unless the user behind a session is active. of is the result of origin. NotFound: the
// session has ended permanently. AccessDenied: it may become valid again.
func (f *Finder) checkSource(ctx context.Context, o *opened, of *policy.Identity) (err error) {
	source, user := o.source(), of
	if source.UserID == "" {
		return nil
	}
	if o.Role != "" {
		if user, err = f.cfg.Identities.UserByID(ctx, source.Account, source.UserID); err != nil {
			return err
		}
	}
	switch {
	case user.Source.Epoch != source.Epoch && !o.resumes:
		return errs.New(errs.NotFound, "session", user.Name, "the user was disabled")
	// Earlier versions disabled a user by its keys alone, and links can be older than the upgrade.
	case user.Disabled, user.Locked && !o.linkTime().IsZero():
		return errs.New(errs.AccessDenied, "session", user.Name, "the user is disabled")
	case !user.Expires.IsZero() && !f.Latest(f.cfg.Now()).Before(user.Expires):
		return errs.New(errs.AccessDenied, "session", user.Name, "the service account has expired")
	}
	return nil
}

// EncodeIdentity returns a description of a user or session without secrets, for work that continues on its behalf.
func EncodeIdentity(who *policy.Identity) (json.RawMessage, error) {
	if who.Encoded != nil {
		return who.Encoded, nil
	}
	return json.Marshal(&Session{Account: who.Account, From: who.UserID})
}

// ResolveIdentity returns the present identity for a result of EncodeIdentity, even after its session has expired.
// NotFound: its user or role was deleted. AccessDenied: the user is disabled or has expired.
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
		return f.origin(ctx, &o.Session)
	}
	return id, err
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
