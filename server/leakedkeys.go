package server

import (
	"context"
	"maps"
	"slices"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/ruleauth"
	"cairn/server/admin"
	"cairn/server/console/links"
	"cairn/server/replication/site"
)

// revokeKey serves admin.RevokeKey. Even a plan needs the permissions of IAM for each change, because it names the
// keys.
func (s *Server) revokeKey(ctx context.Context, in admin.RevokeRequest) (out admin.RevokedCredentials, err error) {
	s.recordKeys(ctx)
	configured, err := s.finder.ConfiguredOrigins(ctx)
	if err != nil {
		return out, err
	}
	allow := func(leak *iam.Leak) error {
		for _, c := range slices.Concat(leak.Credentials, leak.Kept, leak.Untraced) {
			arn, user := ownerOfCredential(c)
			if err := mayChangeARN(ctx, arn, user, c.Action); err != nil {
				return err
			}
		}
		if len(leak.Credentials) == 0 || leak.Credentials[0].AccessKey != in.AccessKey { // a deleted key can be of any user
			if err := mayChangeARN(ctx, "*", &iam.Entity{}, "iam:DeleteAccessKey"); err != nil {
				return err
			}
		}
		return leak.CheckSecretUnused(configured)
	}
	uses, err := s.usesOfOrigins(ctx)
	if err != nil {
		return out, err
	}
	sites, err := s.core.Sites.Trust(ctx)
	if err != nil {
		return out, err
	}
	q := iam.LeakQuery{AccessKey: in.AccessKey, Keep: in.Keep, Present: configured[in.AccessKey], Used: slices.Sorted(maps.Keys(uses))}
	var receiving []string
	for _, trust := range sites {
		if q.Used = append(q.Used, trust.Origins...); !trust.Stopped {
			receiving = append(receiving, trust.Site)
		}
	}
	var leak *iam.Leak
	if !in.Plan {
		leak, err = s.core.Identities.RevokeKey(ctx, q, allow)
	} else if leak, err = s.core.Identities.FindLeak(ctx, q); err == nil {
		err = allow(leak)
	}
	if err != nil {
		return out, err
	}
	out = admin.RevokedCredentials{
		Credentials: describeCredentials(leak.Credentials), Kept: describeCredentials(leak.Kept), Untraced: describeCredentials(leak.Untraced),
		Incomplete: leak.Incomplete, Configured: leak.Configured, InUse: leak.InUse, OnlyFormer: q.Present != "" && !leak.InUse,
	}
	for _, origin := range leak.Origins() {
		out.Links, out.Rules = out.Links+uses[origin].links, out.Rules+uses[origin].rules
	}
	for _, trust := range sites {
		if slices.ContainsFunc(trust.Origins, func(origin string) bool { return slices.Contains(leak.Origins(), origin) }) {
			out.Sites = append(out.Sites, trust.Site)
		} else if trust.Untraced && !trust.Stopped {
			out.UntracedSites = append(out.UntracedSites, trust.Site)
		}
	}
	if !in.Plan {
		out.Unsent, err = s.core.Failover.SendSettings(site.WithLastRequests(ctx, receiving))
	}
	return out, err
}

// callerOrigin returns the key or password from which a request of the admin API comes, or "".
func (s *Server) callerOrigin(ctx context.Context) (string, error) {
	who := s.creator(ctx)
	if who.ConfiguredKey != nil {
		return s.finder.ConfiguredOrigin(ctx, who.ConfiguredKey)
	}
	return who.Origin, nil
}

// recordSiteUse must precede a request that points a backup or tier at a site, or adds a passphrase there.
func (s *Server) recordSiteUse(ctx context.Context, name string) error {
	origin, err := s.callerOrigin(ctx)
	if err != nil {
		return err
	}
	return s.core.Sites.RecordUse(ctx, name, origin)
}

// originUses counts what an origin has created, besides keys and passwords.
type originUses struct{ links, rules int }

func (s *Server) usesOfOrigins(ctx context.Context) (map[string]originUses, error) {
	uses := map[string]originUses{}
	all, err := links.Unexpired(ctx, s.core.Meta, s.core.Meta.Time())
	if err != nil {
		return nil, err
	}
	for _, l := range all {
		u := uses[l.Origin()]
		u.links++
		uses[l.Origin()] = u
	}
	return uses, s.core.Failover.EachRule(ctx, func(rule *metapb.ReplicationRule) {
		u := uses[ruleauth.Origin(rule)]
		u.rules++
		uses[ruleauth.Origin(rule)] = u
	})
}

func describeCredentials(all []iam.LeakedCredential) []admin.RevokedCredential {
	out := []admin.RevokedCredential{}
	for _, c := range all {
		arn, _ := ownerOfCredential(c)
		out = append(out, admin.RevokedCredential{Owner: arn, AccessKey: c.AccessKey})
	}
	return out
}

func ownerOfCredential(c iam.LeakedCredential) (arn string, user *iam.Entity) {
	if c.User == nil {
		return "arn:aws:iam::" + c.Account + ":root", &iam.Entity{}
	}
	return c.User.ARN(), c.User
}
