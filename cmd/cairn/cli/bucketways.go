package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/client"
	"cairn/server/admin"
)

// bucketWays contains every way in which a client without credentials can reach a bucket.
type bucketWays struct {
	bucketAccess
	website string // its configuration; "": there is none
	links   admin.BucketLinks
	// uncounted is the reason why links is unknown. Only the admin API knows them, and a caller may have only S3.
	uncounted error
}

func (a *bucketArg) ways(ctx context.Context, d Deps, b *s3Bucket) (w bucketWays, err error) {
	if w.bucketAccess, err = b.access(ctx); err != nil {
		return w, err
	}
	website, err := b.do(ctx, client.Request{Method: http.MethodGet, Query: "website"})
	if err != nil && !client.HasCode(err, "NoSuchWebsiteConfiguration") {
		return w, err
	} else if err == nil {
		w.website = string(website)
	}
	w.links, w.uncounted = a.callLinks(ctx, d, admin.CountLinks)
	return w, nil
}

func (a *bucketArg) callLinks(ctx context.Context, d Deps, op admin.Endpoint[string, admin.BucketLinks]) (admin.BucketLinks, error) {
	server, err := a.Flags.client(d)
	if err != nil {
		return admin.BucketLinks{}, errors.New(err.Error()) // no longer an error of usage: the command does its other work
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	links, err := op.Call(ctx, server, a.name())
	if err != nil {
		err = explain(server, err)
	}
	return links, err
}

// blocksLinks reports whether a public access block stops all links.
func (w *bucketWays) blocksLinks(account policy.PublicAccessBlock) bool {
	return w.block.With(&account).StopsLinks()
}

// summary returns a word for the widest way in, and a description of each.
func (w *bucketWays) summary(account policy.PublicAccessBlock) (word, meaning string) {
	var words, open, limited []string
	add := func(word, meaning string) { words, open = append(words, word), append(open, meaning) }
	switch {
	case len(w.anonymous) == 0:
	case w.block.RestrictPublicBuckets:
		limited = append(limited, "the policy allows requests without credentials, but a public access block limits it")
	case account.RestrictPublicBuckets:
		limited = append(limited, "the policy allows requests without credentials, but the account's public access block limits it")
	default:
		add("public", "the policy allows some requests without credentials")
	}
	if w.acls && !account.IgnorePublicAcls {
		add("acl", "the ACLs of the bucket and of each object decide")
	}
	switch links := count(w.links.Links, "share link"); {
	case w.blocksLinks(account) && w.links.Links > 0:
		limited = append(limited, fmt.Sprintf("a public access block stops its %s", links))
	case w.blocksLinks(account):
	case w.uncounted != nil:
		add("unknown", fmt.Sprintf("its share links cannot be counted (%v)", w.uncounted))
	case w.links.Suspended > 0:
		add("shared", fmt.Sprintf("it has %s (%d suspended)", links, w.links.Suspended))
	case w.links.Links > 0:
		add("shared", fmt.Sprintf("it has %s", links))
	}
	if w.website != "" {
		add("website", "its website serves redirects and public objects")
	}
	if len(open)+len(limited) == 0 && w.links.OtherSite != "" {
		return "private", "all requests to this site need credentials"
	}
	if len(open)+len(limited) == 0 {
		return "private", "all requests need credentials"
	}
	return append(words, "restricted")[0], strings.Join(append(open, limited...), "; ")
}

// otherSiteNote returns the line that limits a claim about a bucket to this site, or "" if there is no other one.
func (w *bucketWays) otherSiteNote(bucket string) string {
	if w.links.OtherSite == "" {
		return ""
	}
	return fmt.Sprintf("Site %s has its own share links, which may open the bucket. To end them, run 'cairn bucket private %s' there.",
		w.links.OtherSite, bucket)
}
