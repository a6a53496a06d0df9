package policy

import (
	"fmt"
	"slices"
	"strings"
)

// sharedIssuer is an identity provider at which anyone can get a token for any audience.
type sharedIssuer struct {
	name    string // the URL without its scheme, in lower case
	example string // a value of sub for one customer
}

// findSharedIssuer omits providers that put the customer into the audience, such as Pulumi and Cognito, because every
// token must have one of the provider's client IDs anyway.
func findSharedIssuer(name string) (issuer sharedIssuer, found bool) {
	example, found := map[string]string{
		"token.actions.githubusercontent.com": "repo:OWNER/REPOSITORY:*",
		"gitlab.com":                          "project_path:GROUP/PROJECT:*",
		"app.terraform.io":                    "organization:NAME:*",
		"app.eu.terraform.io":                 "organization:NAME:*",
		"agent.buildkite.com":                 "organization:NAME:*",
		"oidc.codefresh.io":                   "account:ID:*",
		"scalr.io":                            "account:NAME:*",
		"oidc.vercel.com":                     "owner:TEAM:*",
		"studio.datachain.ai/api":             "credentials:TEAM/*",
		"tokens.cloud.shisho.dev":             "job:ORGANIZATION:*",
		"proidc.upbound.io":                   "mcp:ORGANIZATION/*",
		"accounts.google.com":                 "ID",
		"appleid.apple.com":                   "ID",
		// These belong to GitHub, too.
		"vstoken.actions.githubusercontent.com":              "repo:OWNER/REPOSITORY:*",
		"oidc-configuration.audit-log.githubusercontent.com": "https://github.com/ENTERPRISE",
		// Personal Microsoft accounts share this tenant.
		"login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0": "ID",
	}[strings.TrimRight(strings.ToLower(name), "/")]
	return sharedIssuer{strings.ToLower(name), example}, found
}

// CheckSharedIssuers returns the first error of CheckIssuer for the providers that a trust policy names.
func (p *Policy) CheckSharedIssuers() error {
	for i := range p.statements {
		for _, named := range p.statements[i].principals {
			if named.kind != provider {
				continue
			}
			if err := p.CheckIssuer(named.id); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckIssuer returns an error if the provider with this ARN is shared, and the trust policy admits its other customers.
func (p *Policy) CheckIssuer(providerARN string) error {
	name := providerARN // a principal can also be only the host
	if _, after, isARN := strings.Cut(providerARN, ":oidc-provider/"); isARN {
		name = after
	}
	issuer, shared := findSharedIssuer(name)
	if !shared || p == nil {
		return nil
	}
	open := false
	for i := range p.statements {
		s := &p.statements[i]
		switch {
		case !s.appliesToTokensOf(providerARN):
		case s.deny && len(s.conditions) == 1 && issuer.selectsCustomers(&s.conditions[0], true):
			return nil
		case !s.deny && !slices.ContainsFunc(s.conditions, func(c condition) bool { return issuer.selectsCustomers(&c, false) }):
			open = true
		}
	}
	if !open {
		return nil
	}
	return fmt.Errorf("anyone can get a token from %s, and the trust policy is not limited to your own: "+
		"add a condition like \"StringLike\": {\"%[1]s:sub\": %q}", issuer.name, issuer.example)
}

// appliesToTokensOf reports whether the statement decides if tokens of a provider may assume the role.
func (s *statement) appliesToTokensOf(providerARN string) bool {
	named := s.everybody || slices.Contains(s.principals, principal{kind: provider, id: providerARN})
	return named != s.not.principal && s.hasAction(&evaluation{action: []byte("sts:assumerolewithwebidentity")})
}

// selectsCustomers reports whether only the tokens of certain customers meet a condition. If negated is set, it reports
// whether all other tokens meet it.
func (i sharedIssuer) selectsCustomers(c *condition, negated bool) bool {
	claim, ofIssuer := strings.CutPrefix(c.key, i.name+":")
	if !ofIssuer || c.kind != text || c.negate != negated {
		return false
	}
	metWithoutClaim := c.ifExists || c.all || (c.negate && !c.any)
	if claim != "sub" && metWithoutClaim != negated { // only sub is in every token
		return false
	}
	return !slices.ContainsFunc(c.values, func(v value) bool { return !namesCustomer(claim, v.text) })
}

// namesCustomer reports whether all values of a claim that match a pattern belong to one customer.
func namesCustomer(claim, pattern string) bool {
	const wild = string(many) + string(one) + string(open) + string(shut)
	if !slices.Contains([]string{"sub", "email", "groups", "hd"}, claim) { // the client chooses the audience
		return false
	}
	first := strings.IndexAny(pattern, wild)
	if first < 0 {
		return true
	}
	switch claim {
	case "sub": // KIND:CUSTOMER, and then a separator: without it, another customer could take a longer name
		_, customer, _ := strings.Cut(pattern[:first], ":")
		return strings.IndexAny(customer, ":/@") > 0
	case "groups":
		return strings.Index(pattern[:first], "/") > 0
	case "email":
		_, domain, whole := strings.Cut(pattern[strings.LastIndexAny(pattern, wild):], "@")
		return whole && !isPublicMailDomain(domain)
	}
	return false
}

// isPublicMailDomain reports whether anyone can get an address in a domain.
func isPublicMailDomain(domain string) bool {
	return slices.Contains([]string{
		"gmail.com", "googlemail.com", "icloud.com", "me.com", "privaterelay.appleid.com", "outlook.com", "hotmail.com", "live.com",
		"yahoo.com", "aol.com", "proton.me", "protonmail.com", "gmx.com", "gmx.de", "gmx.net", "web.de", "mail.ru", "qq.com", "163.com",
	}, strings.ToLower(domain))
}
