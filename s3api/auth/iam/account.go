package iam

import (
	"context"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// Alias returns the account's alias, or "" if it has none.
func (d *Directory) Alias(ctx context.Context) (alias string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		alias = a.Alias
		return err
	})
	return alias, err
}

// aliasRow stores the account of an alias.
type aliasRow struct {
	Account string `json:"account"`
}

// SetAlias sets the account's alias and replaces the existing one.
func (d *Directory) SetAlias(ctx context.Context, alias string) error {
	ok := len(alias) >= 3 && len(alias) <= 63 && !strings.HasPrefix(alias, "-") && !strings.HasSuffix(alias, "-") && !strings.Contains(alias, "--")
	for i := range len(alias) {
		ok = ok && ('a' <= alias[i] && alias[i] <= 'z' || '0' <= alias[i] && alias[i] <= '9' || alias[i] == '-')
	}
	if !ok {
		return refuse(ValidationError, "The specified value for accountAlias is invalid. It must contain only digits, lowercase letters, and hyphens (-), but cannot begin or end with a hyphen")
	}
	return d.s.change(ctx, func(t *rows.Tx) error {
		a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		if err != nil {
			return err
		}
		at, err := rows.Get[aliasRow](t, aliasKey(alias))
		switch {
		case err != nil:
			return err
		case at != nil && at.Account == d.number:
			return nil
		case at != nil:
			return refuse(EntityAlreadyExists, "The account alias %s already exists.", alias)
		}
		if a.Alias != "" {
			if err := t.Remove(aliasKey(a.Alias)); err != nil {
				return err
			}
		}
		a.Alias = alias
		if err := t.Put(aliasKey(alias), &aliasRow{d.number}); err != nil {
			return err
		}
		return t.Put(accountKey(d.number), a)
	})
}

// RemoveAlias removes the account's alias.
func (d *Directory) RemoveAlias(ctx context.Context, alias string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		if err != nil {
			return err
		}
		if a.Alias != alias || alias == "" {
			return refuse(NoSuchEntity, "The Account Alias %s cannot be found.", alias)
		}
		if a.Alias = ""; err == nil {
			err = t.Remove(aliasKey(alias))
		}
		if err != nil {
			return err
		}
		return t.Put(accountKey(d.number), a)
	})
}

// Summary contains the numbers of an account's entities and access keys.
type Summary struct {
	Users, Groups, Roles, Policies, Providers int
	Keys                                      int // access keys of the account itself, including the configured one
}

// Summary returns the summary of the account.
func (d *Directory) Summary(ctx context.Context) (sum Summary, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		if err == nil {
			sum = Summary{a.Counts[string(KindUser)], a.Counts[string(KindGroup)], a.Counts[string(KindRole)], a.Counts[countPolicies], a.Counts[countProviders], 1 + len(a.Keys)}
		}
		return err
	})
	return sum, err
}

// OIDC is a stored OpenID Connect provider.
type OIDC struct {
	Account     string    `json:"account"` // 12 digits
	URL         string    `json:"url"`
	ClientIDs   []string  `json:"client_ids,omitempty"`
	Thumbprints []string  `json:"thumbprints,omitempty"`
	Tags        []Tag     `json:"tags,omitempty"`
	Created     time.Time `json:"created"`
}

func providerName(issuer string) string {
	_, name, _ := strings.Cut(issuer, "://")
	return name
}

// ARN returns the ARN of the provider.
func (o *OIDC) ARN() string {
	return "arn:aws:iam::" + o.Account + ":oidc-provider/" + providerName(o.URL)
}

// isLoopback reports whether a host is this machine. Only then is HTTP secure enough: on a network, an attacker could
// replace the provider's keys in transit and create valid tokens.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

func (o *OIDC) check() error {
	u, err := url.Parse(o.URL)
	if err != nil || u.Scheme != "https" && !(u.Scheme == "http" && isLoopback(u.Hostname())) || u.Host == "" || u.User != nil || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" || strings.Contains(o.URL, "#") || len(o.URL) > providerURLMax {
		return refuse(InvalidInput, "Invalid Open ID Connect Provider URL: want https://host/path of at most %d characters, as the issuer in its tokens says", providerURLMax)
	}
	for i := range len(o.URL) {
		if o.URL[i] <= ' ' || o.URL[i] > '~' {
			return refuse(InvalidInput, "Invalid Open ID Connect Provider URL: it has non-ASCII characters")
		}
	}
	if len(o.ClientIDs) > ClientIDsMax {
		return refuse(LimitExceeded, "Cannot exceed quota for ClientIdsPerOpenIdConnectProvider: %d", ClientIDsMax)
	}
	for i, id := range o.ClientIDs {
		if id == "" || len(id) > 255 || !utf8.ValidString(id) || slices.Contains(o.ClientIDs[:i], id) {
			return refuse(InvalidInput, "Invalid client ID %q: 1 to 255 characters, and each one once", id)
		}
	}
	if len(o.Thumbprints) > ThumbprintsMax {
		return refuse(InvalidInput, "Thumbprint list must contain fewer than %d entries.", ThumbprintsMax+1)
	}
	for _, p := range o.Thumbprints {
		if len(p) != 40 || !isName(p) {
			return refuse(InvalidInput, "Invalid thumbprint %q: want the 40 hex digits of a SHA-1", p)
		}
	}
	return nil
}

func (d *Directory) providerKey(name string) string { return providersPrefix(d.number) + name }

// CreateProvider adds a provider whose tokens the account's roles can trust. It uses URL, ClientIDs, Thumbprints and
// Tags.
func (d *Directory) CreateProvider(ctx context.Context, o OIDC) (*OIDC, error) {
	o.Account, o.Created = d.number, d.s.Now()
	err := o.check()
	if err == nil {
		o.Tags, err = tagged(nil, o.Tags)
	}
	if err != nil {
		return nil, err
	}
	return &o, d.s.change(ctx, func(t *rows.Tx) error {
		key := d.providerKey(providerName(o.URL))
		other, err := rows.Get[OIDC](t, key)
		if err != nil {
			return err
		}
		if other != nil {
			return refuse(EntityAlreadyExists, "Provider with url %s already exists.", o.URL)
		}
		if err := d.count(t, countProviders, 1, ProvidersMax); err != nil {
			return err
		}
		return t.Put(key, &o)
	})
}

func (d *Directory) provider(t *rows.Tx, arn string) (*OIDC, error) {
	name, ok := strings.CutPrefix(arn, "arn:aws:iam::"+d.number+":oidc-provider/")
	if !ok || name == "" || len(name) > providerURLMax || !utf8.ValidString(name) {
		if strings.HasPrefix(arn, "arn:aws:iam::") && strings.Contains(arn, ":oidc-provider/") {
			return nil, refuse(NoSuchEntity, "OpenIDConnect Provider not found for arn %q", arn)
		}
		return nil, refuse(InvalidInput, "ARN %q is not valid.", arn)
	}
	o, err := rows.Get[OIDC](t, d.providerKey(name))
	if err == nil && o == nil {
		err = refuse(NoSuchEntity, "OpenIDConnect Provider not found for arn %s", arn)
	}
	return o, err
}

// Provider returns a provider by its ARN.
func (d *Directory) Provider(ctx context.Context, arn string) (o *OIDC, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		o, err = d.provider(t, arn)
		return err
	})
	return o, err
}

// Providers returns the providers of the account.
func (d *Directory) Providers(ctx context.Context) (list []*OIDC, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		list = nil
		_, err := each(t, providersPrefix(d.number), "", func(key string, row []byte) (bool, error) {
			o := &OIDC{}
			if err := decode(key, row, o); err != nil {
				d.s.damaged(key, err)
				return true, nil
			}
			list = append(list, o)
			return true, nil
		})
		return err
	})
	return list, err
}

// UpdateProvider changes a provider with fn. fn can change ClientIDs, Thumbprints and Tags, and may be called more than
// once.
func (d *Directory) UpdateProvider(ctx context.Context, arn string, fn func(*OIDC) error) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		o, err := d.provider(t, arn)
		if err == nil {
			err = fn(o)
		}
		if err == nil {
			err = o.check()
		}
		if err != nil {
			return err
		}
		return t.Put(d.providerKey(providerName(o.URL)), o)
	})
}

// Tag adds tags.
func (o *OIDC) Tag(tags []Tag) (err error) {
	o.Tags, err = tagged(o.Tags, tags)
	return err
}

// Untag removes tags.
func (o *OIDC) Untag(keys []string) { o.Tags = untagged(o.Tags, keys) }

// DeleteProvider removes a provider. Its tokens can no longer be used to assume roles that trust it.
func (d *Directory) DeleteProvider(ctx context.Context, arn string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		o, err := d.provider(t, arn)
		if err != nil {
			return err
		}
		if err := t.Remove(d.providerKey(providerName(o.URL))); err != nil {
			return err
		}
		if err := d.dropMappings(t, func(m Mapping) bool { return m.Source == o.URL }); err != nil {
			return err
		}
		return d.count(t, countProviders, -1, 0)
	})
}

// ProviderByURL returns the provider of an account (a canonical user ID) whose tokens have this issuer. NotFound: there
// is none.
func (s *Service) ProviderByURL(ctx context.Context, account, issuer string) (*Provider, error) {
	d, err := s.In(account)
	if err != nil {
		return nil, err
	}
	var o *OIDC
	if name := providerName(issuer); name != "" && len(issuer) <= providerURLMax && utf8.ValidString(issuer) {
		err = s.view(ctx, func(t *rows.Tx) error {
			o, err = rows.Get[OIDC](t, d.providerKey(name))
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	if o == nil || o.URL != issuer {
		return nil, errs.New(errs.NotFound, "iam", issuer, "the account has no provider of OpenID Connect with this URL")
	}
	hosts := strings.Fields(strings.Join(policy.TagValue(o.Tags, TagOf, HostsTag), " "))
	claim := strings.TrimSpace(strings.Join(policy.TagValue(o.Tags, TagOf, GroupsClaimTag), ""))
	return &Provider{ARN: o.ARN(), URL: o.URL, ClientIDs: o.ClientIDs, Thumbprints: o.Thumbprints, Hosts: hosts, GroupsClaim: claim}, nil
}
