package model

import (
	"slices"

	"cairn/s3api/auth/sigv4"
)

// accessState is whether a grant works at a site.
type accessState int

const (
	accessUnknown accessState = iota
	accessGranted
	accessRevoked
)

// grant is the permission to list a bucket: of a user's key, or of anonymous clients. It is a part of the reference.
type grant struct {
	user                 string // empty: anonymous clients
	bucket               string
	accessKey, secretKey string
	sites                map[string]*fact[accessState]
	sessions             []sigv4.Keys // created with the key; each is valid only at one site
	leaks                []*leakedKey
	links                []*shareLink
	rule                 *authoredRule
	mapping              *groupMapping // if set, the grant has no user and no bucket
}

// groupMapping is the mapping of an external group for the role with an ARN.
type groupMapping struct{ id, group, role string }

// shareLink is a link that a user has created to its bucket.
type shareLink struct {
	ID, Path string
	site     string
	ended    fact[bool] // permanently, even if its creator is enabled again
}

// authoredRule names the sites of a replication rule that a user has stored.
type authoredRule struct{ from, to string }

func (g *grant) linksOf(site string) []*shareLink {
	return filter(g.links, func(l *shareLink) bool { return l.site == site })
}

func (g *grant) String() string {
	if g.user == "" {
		return "an anonymous client"
	}
	return g.user
}

func (g *grant) on(site string) *fact[accessState] {
	if g.sites == nil {
		g.sites = map[string]*fact[accessState]{}
	}
	if g.sites[site] == nil {
		g.sites[site] = &fact[accessState]{}
	}
	return g.sites[site]
}

// publicGrant returns the grant that the policy of a bucket gives to anonymous clients.
func (r *reference) publicGrant(bucket string) *grant {
	for _, g := range r.grants {
		if g.user == "" && g.bucket == bucket {
			return g
		}
	}
	r.grants = append(r.grants, &grant{bucket: bucket})
	return r.grants[len(r.grants)-1]
}

// recordAccess records a request that grants or revokes access. Without certainty, it may or may not take effect.
func (r *reference) recordAccess(g *grant, site string, state accessState, certain bool) {
	for other, f := range g.sites {
		if f.value != state && (other == site || r.everMirrored) {
			*f = fact[accessState]{}
		}
	}
	// A secondary that still takes itself for the primary accepts changes, and loses them later.
	if certain && site != r.secondary && !r.roleUnknown {
		*g.on(site) = known(state)
		for _, link := range g.linksOf(site) {
			if state == accessRevoked && !link.ended.value {
				link.ended = known(true)
			}
		}
	}
}

// replaceAccess records that a site is about to get the users and settings of another one.
func (r *reference) replaceAccess(site, by string) {
	for _, g := range r.grants {
		if g.on(site).value != g.on(by).value {
			*g.on(site) = fact[accessState]{}
		}
	}
}

// ofAuthor reports whether a bucket exists only for the rule of a user. The reference does not know its versions.
func (r *reference) ofAuthor(bucket string) bool {
	return slices.ContainsFunc(r.grants, func(g *grant) bool { return g.rule != nil && g.user == bucket })
}
