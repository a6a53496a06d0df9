package replicate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// A sender destroys an object of which a site of kind s3 has the only copy only with an operator's consent. Such a site
// has no ID, so the consent covers only the objects of its time, and ends with the walk for which it was given:
//
//	consents/BUCKET-ID/SITE/BUCKET    consentRow
const consentsPrefix = "consents/"

const (
	// consentGrace is how long the command that gives a consent may take to start its walk.
	consentGrace = 30 * time.Second
	consentsPage = 1000
	// resyncCheckTimeout limits the search for losses before a resync. The sender finds the others.
	resyncCheckTimeout = 20 * time.Second
)

type consentRow struct {
	Bucket      string    `json:"bucket"`
	Destination string    `json:"destination"`
	Endpoint    string    `json:"endpoint"`
	Given       time.Time `json:"given"` // by this store's clock
	Until       time.Time `json:"until"` // the same by the site's clock
}

func consentKey(b *metapb.SysBucket, destination string) string {
	return fmt.Sprintf("%s%d/%s", consentsPrefix, b.Id, destination)
}

// AllowLoss lets the next walk replace or delete the objects that a destination of kind s3 has now.
func (s *Service) AllowLoss(ctx context.Context, bucket, destination string) error {
	name, _ := replication.Split(destination)
	at, err := s.cfg.Sites.Get(ctx, name)
	if err != nil || at.Kind != site.S3 {
		return err
	}
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	state, err := s.State(ctx, b, destination)
	if err != nil {
		return errs.Newf(errs.InvalidState, "replication", bucket, "nothing was changed, because destination %s does not work: %s", destination, errorText(err))
	}
	now := s.cfg.Now().UTC()
	row := &consentRow{bucket, destination, at.Endpoint, now, time.UnixMilli(cmp.Or(state.TimeMs, now.UnixMilli())).UTC()}
	return rows.Change(ctx, s.cfg.Meta, "replication", func(t *rows.Tx) error { return t.Put(consentKey(b, destination), row) })
}

// AllowsLoss reports whether an operator has given up an object at an endpoint that was last modified at a time.
func (s *Source) AllowsLoss(ctx context.Context, endpoint string, modified time.Time) (allowed bool, err error) {
	err = s.meta.Configuration(ctx, func(r sysstate.Reader) error {
		row, err := rows.Get[consentRow](rows.New(r, "replication"), consentKey(s.row, s.Destination))
		allowed = row != nil && row.Endpoint == endpoint && !modified.After(row.Until)
		return err
	})
	return allowed, err
}

// EndConsents removes the consents whose walks have ended.
func (s *Service) EndConsents(ctx context.Context) error {
	var page []sysstate.Identity
	if err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		page, _, err = r.IdentityPage(consentsPrefix, "", consentsPage)
		return err
	}); err != nil || len(page) == 0 {
		return err
	}
	now := s.cfg.Now()
	all, err := s.Status(ctx, "")
	if err != nil {
		return err
	}
	for _, listed := range page {
		if err := rows.Change(ctx, s.cfg.Meta, "replication", func(t *rows.Tx) error {
			row, err := rows.Get[consentRow](t, listed.Key)
			if row == nil || now.Sub(row.Given).Abs() < consentGrace || slices.ContainsFunc(all, row.inUse) {
				return err
			}
			return t.Remove(listed.Key)
		}); err != nil {
			return err
		}
	}
	return nil
}

// inUse reports whether changes from the time of the consent may still be on their way to a destination.
func (c *consentRow) inUse(r status.Replication) bool {
	if r.Bucket != c.Bucket || r.Destination() != c.Destination || r.CompleteUntil.After(c.Given.Add(consentGrace)) {
		return false
	}
	// Failed changes get two retries. One that fails forever must not keep the consent.
	return r.Walking || r.Pending > 0 || r.Failed > 0 && (r.Error != "" || r.At.Sub(c.Given) < 2*failedMax)
}

// CheckResync returns InvalidState if a destination is another store than the registered one, or if it would lose
// objects and allowLoss is false. A site that does not respond passes, because the sender makes the same checks.
func (s *Service) CheckResync(ctx context.Context, bucket, destination string, allowLoss bool) error {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	to, err := s.open(ctx, b, destination)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, resyncCheckTimeout)
	defer cancel()
	if _, err := s.State(ctx, b, destination); site.IsOtherStore(err) {
		return errs.Newf(errs.InvalidState, "replication", bucket, "nothing was changed, because %v", site.ErrOtherStore)
	}
	var plan status.MergePlan
	if _, overwrites := to.(Planner); overwrites && !allowLoss {
		_ = s.planCopiesAt(ctx, &plan, b, destination, b.Replication, to) // a partial plan counts too
	}
	if plan.Lost == 0 {
		return nil
	}
	var keys []string
	for _, k := range plan.Keys[:min(plan.Lost, failuresShown)] {
		keys = append(keys, k.Key)
	}
	return errs.Newf(errs.InvalidState, "replication", bucket, "nothing was changed, because %s would permanently lose objects (at least %d), such as %q. "+
		"Check that its endpoint still leads to the same store. Then enable versioning there, or add --allow-loss", destination, plan.Lost, keys)
}
