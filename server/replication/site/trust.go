package site

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

const (
	originsPrefix = "site-origins/"
	originsMax    = 32
)

// originsRow has the credentials that have chosen where the data for a site ends up. It is a row of its own, which earlier
// releases do not read, so that it can be written while the store can still be rolled back.
type originsRow struct {
	Added time.Time `json:"added"` // Site.Added. It differs if an earlier release has replaced the site since
	// By begins with the credentials that have added the site. The others have pointed a backup or tier at it.
	By []iam.Lineage `json:"by"`
}

// readOrigins returns the origins of a site. One that an earlier release has added counts as root's, under any of its keys.
func readOrigins(t *rows.Tx, s *Site) (*originsRow, error) {
	origins, err := rows.Get[originsRow](t, originsPrefix+s.Name)
	if err != nil || (origins != nil && origins.Added.Equal(s.Added)) {
		return origins, err
	}
	root := policy.AccountNumber(config.AccountID(config.RootName))
	return &originsRow{Added: s.Added, By: []iam.Lineage{{Origin: iam.UnknownOrigin(root)}}}, nil
}

// putOrigins stores the origins of a site that is being added: those of the site former, or its own if there is none.
func putOrigins(t *rows.Tx, s *Site, former string) error {
	before, err := rows.Get[row](t, prefix+former)
	if err != nil {
		return err
	}
	if before == nil {
		return addOrigin(t, s.Name, &originsRow{Added: s.Added}, s.Origin)
	}
	origins, err := readOrigins(t, &before.Site)
	if err != nil {
		return err
	}
	return t.Put(originsPrefix+s.Name, &originsRow{Added: s.Added, By: origins.By})
}

// addOrigin stores origins with one more.
func addOrigin(t *rows.Tx, name string, origins *originsRow, origin string) error {
	if slices.ContainsFunc(origins.By, func(l iam.Lineage) bool { return l.Origin == origin }) {
		return nil
	}
	if len(origins.By) >= originsMax {
		return errs.Newf(errs.InvalidState, "site", name,
			"%d keys have set up backups or tiers there, and cairn records no more: add the site again with --replace", originsMax)
	}
	lineage, err := iam.LineageOf(t, origin)
	if err != nil {
		return err
	}
	origins.By = append(origins.By, lineage)
	return t.Put(originsPrefix+name, origins)
}

// Trust says on which credentials a site depends.
type Trust struct {
	Site     string
	Origins  []string // the revocation of any of them stops the site
	Stopped  bool
	Untraced bool // there is no record of the key or password that has added it
}

func readTrust(t *rows.Tx, s *Site) (Trust, error) {
	trust := Trust{Site: s.Name}
	origins, err := readOrigins(t, s)
	for i := 0; err == nil && i < len(origins.By); i++ {
		var origin string
		var revoked bool
		origin, revoked, err = origins.By[i].Revocable(t)
		trust.Origins, trust.Stopped = append(trust.Origins, origins.By[i].Origin, origin), trust.Stopped || revoked
		trust.Untraced = trust.Untraced || origin == "" || iam.IsUnknownOrigin(origin)
	}
	if errs.Is(err, errs.Corrupt) { // the row may have recorded a revocation
		trust.Stopped, err = true, nil
	}
	return trust, err
}

// Trust returns that of all sites, in the order of their names.
func (r *Registry) Trust(ctx context.Context) ([]Trust, error) {
	sites, err := r.List(ctx)
	if err != nil || len(sites) == 0 {
		return nil, err
	}
	all := make([]Trust, len(sites))
	err = r.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) (err error) {
		for i := 0; i < len(sites) && err == nil; i++ {
			all[i], err = readTrust(rows.New(sys, "site"), &sites[i])
		}
		return err
	})
	return all, err
}

// Stopped returns the names of the sites that receive nothing.
func (r *Registry) Stopped(ctx context.Context) (names []string, err error) {
	all, err := r.Trust(ctx)
	for _, trust := range all {
		if trust.Stopped {
			names = append(names, trust.Site)
		}
	}
	return names, err
}

// WhyStopped returns the sentence about a stopped site, with the way out.
func WhyStopped(name string) string {
	if name == OldStore {
		return "the old store receives nothing, because a revoked key may have started the import: " +
			"if you trust its endpoint, start the import again as in 'cairn import start --help'"
	}
	return fmt.Sprintf("site %s receives nothing, because a revoked key may have set it up: "+
		"if you trust its endpoint and the buckets there, add it again with --replace, as in 'cairn site add --help'", name)
}

// receiving returns a site without its secrets, unless it is stopped.
func receiving(t *rows.Tx, name string) (*Site, error) {
	stored, err := rows.Get[row](t, prefix+name)
	if err != nil {
		return nil, err
	}
	if stored == nil {
		return nil, notRegistered(name)
	}
	trust, err := readTrust(t, &stored.Site)
	if trust.Stopped {
		err = errs.New(errs.InvalidState, "", "", WhyStopped(name))
	}
	return &stored.Site, err
}

// CheckReceives returns InvalidState if a site is stopped. Links check that for each request.
func (r *Registry) CheckReceives(ctx context.Context, name string) error {
	return r.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) error {
		_, err := receiving(rows.New(sys, "site"), name)
		return err
	})
}

// RecordUse records that an origin points a backup or tier at a site, so that its revocation stops the site too: a bucket at a
// trusted provider can belong to a stranger. It fails like CheckReceives.
func (r *Registry) RecordUse(ctx context.Context, name, origin string) error {
	return rows.Change(ctx, r.cfg.Meta, "site", func(t *rows.Tx) error {
		s, err := receiving(t, name)
		if err != nil {
			return err
		}
		origins, err := readOrigins(t, s)
		if err != nil {
			return err
		}
		return addOrigin(t, name, origins, origin)
	})
}

type lastKey struct{}

// WithLastRequests returns a context whose requests still reach these sites. It lets the revocation that stops them reach a
// secondary store, where the revoked keys would otherwise keep working.
func WithLastRequests(ctx context.Context, names []string) context.Context {
	return context.WithValue(ctx, lastKey{}, names)
}

// admit returns an error if the site must not get a request.
func (l *Link) admit(ctx context.Context, r *Request) error {
	retrieves := r.Method == http.MethodPost && r.Query == "restore="
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || retrieves
	last, _ := ctx.Value(lastKey{}).([]string)
	if l.registry == nil || (reads && l.keepsReading) || slices.Contains(last, l.Site.Name) {
		return nil
	}
	return l.registry.CheckReceives(ctx, l.Site.Name)
}
