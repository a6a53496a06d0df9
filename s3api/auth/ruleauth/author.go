package ruleauth

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
)

// author is the content of metapb.ReplicationRule.Author.
type author struct {
	ARN  string            `json:"arn"`
	Who  json.RawMessage   `json:"who"`            // see credentials.EncodeIdentity
	Keys map[string]string `json:"keys,omitempty"` // the requestKeys of the request that stored the rule
	// Configured is the origin of an account itself with a key of the configuration. Its rules need no permissions.
	Configured string `json:"configured,omitempty"`

	now time.Time
}

// requestKeys describe a connection and its signature. A rule keeps them, so that it still meets a policy that
// requires TLS or an address.
const requestKeys = `aws:sourceip aws:securetransport aws:useragent aws:referer aws:requestedregion aws:viaawsservice aws:principalisawsservice
	s3:tlsversion s3:authtype s3:signatureversion`

const valueBytesMax = 128 // of each of them

// Condition implements policy.Keys.
func (a *author) Condition(name string) []string {
	switch name {
	case "aws:currenttime":
		return []string{a.now.UTC().Format(time.RFC3339)}
	case "aws:epochtime":
		return []string{strconv.FormatInt(a.now.Unix(), 10)}
	case policy.ClaimsKey:
		return strings.Fields(a.Keys[name])
	}
	if v, ok := a.Keys[name]; ok {
		return []string{v}
	}
	return nil
}

// Origin returns the key or password with whose revocation a rule ends, or "".
func Origin(rule *metapb.ReplicationRule) string {
	var a author
	var session credentials.Session
	if json.Unmarshal(rule.Author, &a) != nil || a.Configured != "" || json.Unmarshal(a.Who, &session) != nil {
		return a.Configured
	}
	return session.RevocableOrigin()
}

// isAccount reports whether the caller is an account itself, with a key of the configuration or a session of that.
func isAccount(by objects.Account) bool {
	return by.Identity == nil || (by.Is(by.ID) && !by.Identity.HasStoredOrigin())
}

// encodeAccount is encodeAuthor for isAccount.
func (c Checker) encodeAccount(ctx context.Context, by objects.Account) (_ []byte, err error) {
	if c.Authors == nil {
		return nil, nil
	}
	a := author{ARN: "arn:aws:iam::" + policy.AccountNumber(by.ID) + ":root"}
	if by.Identity == nil {
		a.Configured, err = c.Authors.ConfiguredOrigin(ctx, by.ConfiguredKey)
	} else if a.Configured, err = c.Authors.ConfiguredOrigin(ctx, by.Identity.ConfiguredKey); a.Configured == "" {
		a.Configured = by.Identity.Origin // of a session
	}
	if a.Configured == "" {
		return nil, err
	}
	return json.Marshal(a)
}

// encodeAuthor returns nil if nothing can end the caller's rules.
func (c Checker) encodeAuthor(ctx context.Context, by objects.Account) ([]byte, error) {
	if isAccount(by) {
		return c.encodeAccount(ctx, by)
	}
	who, err := credentials.EncodeIdentity(by.Identity)
	if err != nil {
		return nil, err
	}
	a := author{ARN: by.Identity.ARN, Who: who, Keys: map[string]string{}}
	for name := range strings.FieldsSeq(requestKeys) {
		if v := by.Request.Keys.Condition(name); len(v) == 1 {
			a.Keys[name] = v[0][:min(len(v[0]), valueBytesMax)]
		}
	}
	if claims := by.Request.Keys.Condition(policy.ClaimsKey); len(claims) > 0 {
		a.Keys[policy.ClaimsKey] = strings.Join(claims, " ")
	}
	return json.Marshal(a)
}

// SetAuthors makes the caller the author of new and changed rules. Clients must send all rules to change one, so the
// others keep their authors. A caller that changes nothing takes over the rules of other users. A retry does not,
// because its first attempt may have been a change.
func (c Checker) SetAuthors(ctx context.Context, by objects.Account, present, cfg *metapb.ReplicationConfig) error {
	caller, err := c.encodeAuthor(ctx, by)
	if err != nil {
		return err
	}
	unchanged := map[string]*metapb.ReplicationRule{}
	for _, old := range present.GetRules() {
		if i := slices.IndexFunc(cfg.Rules, func(r *metapb.ReplicationRule) bool { return r.Id == old.Id }); i >= 0 && sameRule(old, cfg.Rules[i]) {
			unchanged[old.Id] = old
		}
	}
	takesOver := !by.Request.Retry && len(unchanged) == len(cfg.Rules) && len(unchanged) == len(present.GetRules())
	for _, rule := range cfg.Rules {
		narrowed := slices.IndexFunc(present.GetRules(), func(old *metapb.ReplicationRule) bool { return onlyStopsDeletes(old, rule) })
		switch old := unchanged[rule.Id]; {
		case old != nil && len(rule.Author) > 0, ofWholeStore(present, rule): // the admin API changes copies of the present rules
		case old == nil && narrowed >= 0: // a restriction must not restart the rule of a disabled user
			rule.Author = present.Rules[narrowed].Author
		case old == nil, takesOver && len(old.Author) > 0 && (isAccount(by) || !iam.IsConfiguredOrigin(Origin(old))):
			rule.Author = caller
		default:
			rule.Author = old.Author
		}
	}
	return nil
}

// sameRule compares two rules without the fields that clients cannot send.
func sameRule(a, b *metapb.ReplicationRule) bool {
	b = proto.CloneOf(b)
	b.Author, b.MergeStore = a.Author, a.MergeStore
	return proto.Equal(a, b)
}

// onlyStopsDeletes reports whether a rule is an old one, except that it sends fewer kinds of deletes.
func onlyStopsDeletes(old, rule *metapb.ReplicationRule) bool {
	if old.Id != rule.Id {
		return false
	}
	restored := proto.CloneOf(rule)
	if !rule.GetDeleteMarkers() {
		restored.DeleteMarkers = old.DeleteMarkers
	}
	if !rule.GetVersionDeletes() {
		restored.VersionDeletes = old.VersionDeletes
	}
	return sameRule(old, restored)
}
