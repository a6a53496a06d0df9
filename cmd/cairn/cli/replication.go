package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type replicationCmd struct {
	Add     replicationAddCmd     `cmd:"" effect:"changes" help:"Replicate a bucket's objects to a site."`
	Status  replicationStatusCmd  `cmd:"" effect:"reads" help:"Show the lag of each destination, and what fails."`
	Verify  replicationVerifyCmd  `cmd:"" effect:"changes" help:"Compare buckets with their destinations."`
	Resync  replicationResyncCmd  `cmd:"" effect:"changes" help:"Send all versions that a bucket's destinations lack."`
	Deletes replicationDeletesCmd `cmd:"" effect:"changes" help:"Turn the replication of deletes of versions on or off."`

	Home     homeCmd     `cmd:"" effect:"removes" help:"Show or choose the only site that accepts a bucket's writes."`
	Mirror   mirrorCmd   `cmd:"" effect:"removes" help:"Replicate the whole store: users, permissions and all buckets."`
	Failover failoverCmd `cmd:"" effect:"removes" help:"Move a bucket's home, or the whole store, to another site."`
}

type replicationAddCmd struct {
	Flags   adminFlags `embed:""`
	Bucket  string     `arg:"" name:"bucket" help:"The bucket. It must have versioning enabled."`
	To      string     `arg:"" name:"site" help:"SITE, or SITE/BUCKET if the destination bucket has another name."`
	Deletes bool       `name:"deletes" help:"Also replicate deletes that destroy data at the destination."`
	Plan    bool       `name:"plan" help:"Only list the keys of the destination that would change."`
	Loss    bool       `name:"allow-loss" help:"Let a site of kind s3 without versioning lose its own objects."`
	KMSKey  string     `name:"kms-key" placeholder:"KEY" help:"Also replicate objects with SSE-KMS, and encrypt them with this key of the destination."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (replicationAddCmd) Help() string {
	return `Tests the destination, and lists its keys that would change. Then it adds one rule for existing and new objects, delete ` +
		`markers, and changes of replicas. The bucket's other rules stay. For prefixes, tags or storage classes, use ` +
		`'aws s3api put-bucket-replication' (docs/guides/replication.md).

Objects with SSE-KMS need --kms-key, and those with SSE-C cannot be replicated. A site of kind s3 gets only the latest state of each key, with its own version IDs and dates.`
}

// Run is called by kong.
func (a *replicationAddCmd) Run(ctx context.Context, d Deps) error {
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	rule := admin.RuleRequest{Bucket: a.Bucket, To: a.To, Deletes: a.Deletes, AllowLoss: a.Loss, KMSKey: a.KMSKey}
	plan, err := admin.PlanReplication.Call(ctx, client, rule)
	if err != nil {
		return explain(client, err)
	}
	d.setResult(plan)
	switch show.MergePlan(d.Stdout, &plan); {
	case a.Plan && plan.Lost+plan.Changed+plan.Updated+plan.Same == 0 && len(plan.Unknown) == 0:
		_, err := fmt.Fprintln(d.Stdout, "cairn found no version at the destination that the rule would replace.")
		return err
	case a.Plan:
		return nil
	case plan.Lost > 0 && !a.Loss:
		return errors.New("nothing was changed, because the destination would lose objects: enable versioning there, or add --allow-loss")
	}
	if err := admin.AddReplication.Call(ctx, client, rule); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "replicating %s to %s, including existing objects: 'cairn replication status %[1]s' shows the progress\n", a.Bucket, a.To)
	if err == nil && plan.Overwrites {
		_, err = terminal.Fprintln(d.Stdout, status.CurrentOnlyText)
	}
	if err == nil && a.KMSKey == "" {
		_, err = fmt.Fprintln(d.Stdout, "This rule leaves out objects with SSE-KMS, unless you have named a key of the destination with --kms-key.")
	}
	return err
}

type replicationStatusCmd struct {
	Flags   adminFlags    `embed:""`
	Bucket  string        `arg:"" optional:"" name:"bucket" help:"Only this bucket."`
	Wait    bool          `name:"wait" help:"Wait until every change from before this command has arrived."`
	Timeout time.Duration `name:"timeout" placeholder:"DURATION" help:"With --wait: fail after this time. By default, there is no limit."`
	JSON    bool          `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (replicationStatusCmd) Help() string {
	return `Any node reports for the whole store. The lag is the age of the oldest change that has not arrived. Every change that was acknowledged before the time "complete until" has arrived, if an enabled rule selected it.

--wait also waits for the writes that another site has not sent for a bucket with a home, and for a primary's users and settings. ` +
		`It fails if a destination is paused or lacks existing objects or those with SSE-KMS or SSE-C, ` +
		`or a bucket of a whole store does not replicate.`
}

// Pauses between the requests of --wait.
const (
	waitPauseMin = 100 * time.Millisecond
	waitPauseMax = 2 * time.Second
)

// Run is called by kong.
func (s *replicationStatusCmd) Run(ctx context.Context, d Deps) error {
	if s.Timeout < 0 || s.Timeout > 0 && !s.Wait {
		return usage(errors.New("--timeout needs --wait and a duration like 10m"))
	}
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	all, err := s.fetch(ctx, client)
	if err != nil {
		return err
	}
	var gaps []status.ReplicationGap
	if s.Wait {
		began := time.Now()
		if gaps, err = s.waitForGaps(ctx, d, client, began); err == nil {
			if all, err = s.fetch(ctx, client); err == nil { // with the buckets that have got their rule meanwhile
				all, err = s.wait(ctx, d, client, all, began)
			}
		}
		if i := slices.IndexFunc(gaps, func(g status.ReplicationGap) bool { return !g.Pending }); i >= 0 {
			err = errors.Join(err, errors.New(gaps[i].Text))
		}
	} else if !s.JSON {
		gaps, err = s.gaps(ctx, client)
	}
	if s.JSON {
		return errors.Join(printJSON(d.Stdout, all), err)
	}
	show.Replication(d.Stdout, all)
	return errors.Join(err, printHomes(ctx, d, client, s.Bucket, gaps))
}

func (s *replicationStatusCmd) gaps(ctx context.Context, client *admin.Client) ([]status.ReplicationGap, error) {
	gaps, err := admin.GetReplicationGaps.Call(ctx, client, s.Bucket) // the server limits the time for other sites
	if err != nil {
		return nil, explain(client, err)
	}
	return gaps, nil
}

// waitForGaps waits until only gaps are left that need an operator, and returns the last ones.
func (s *replicationStatusCmd) waitForGaps(ctx context.Context, d Deps, client *admin.Client, began time.Time) ([]status.ReplicationGap, error) {
	backoff := retry.Backoff{Min: waitPauseMin, Max: waitPauseMax}
	for shown := began; ; {
		gaps, err := s.gaps(ctx, client)
		i := slices.IndexFunc(gaps, func(g status.ReplicationGap) bool { return g.Pending })
		if i < 0 {
			return gaps, err
		}
		if s.Timeout > 0 && time.Since(began) >= s.Timeout {
			return gaps, fmt.Errorf("not all changes have arrived after %s: %s", s.Timeout, gaps[i].Text)
		}
		if time.Since(shown) >= progressEvery {
			shown = time.Now()
			terminal.Fprintf(d.Stderr, "waiting: %s\n", gaps[i].Text)
		}
		if !backoff.Wait(ctx) {
			return gaps, context.Cause(ctx)
		}
	}
}

func (s *replicationStatusCmd) fetch(ctx context.Context, client *admin.Client) ([]status.Replication, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, err := admin.GetReplication.Call(ctx, client, s.Bucket)
	if err != nil {
		return nil, explain(client, err)
	}
	return all, nil
}

// wait returns the last status, even with an error. It uses only the server's clock, and ends although clients continue
// to write.
func (s *replicationStatusCmd) wait(ctx context.Context, d Deps, client *admin.Client, all []status.Replication, began time.Time) ([]status.Replication, error) {
	if len(all) == 0 {
		return all, errors.New("there is nothing to wait for without replication rules")
	}
	goal := all[0].At
	backoff := retry.Backoff{Min: waitPauseMin, Max: waitPauseMax}
	for shown := time.Now(); ; {
		var paused []error
		for _, r := range all {
			if r.Paused { // even with an empty queue, because a disabled rule queues nothing
				paused = append(paused, errors.New(r.PausedText()))
			}
		}
		if len(paused) > 0 {
			return all, errors.Join(paused...)
		}
		behind := slices.DeleteFunc(slices.Clone(all), func(r status.Replication) bool { return r.Drained() || r.CompleteUntil.After(goal) })
		if len(behind) == 0 {
			return all, leftOut(all)
		}
		if i := slices.IndexFunc(behind, func(r status.Replication) bool { return r.UnreadableKey != "" }); i >= 0 {
			return all, errors.New(show.UnreadableVersions(&behind[i]))
		}
		if s.Timeout > 0 && time.Since(began) >= s.Timeout {
			return all, fmt.Errorf("changes of %s have not arrived at %s after %s", behind[0].Bucket, behind[0].Destination(), s.Timeout)
		}
		if time.Since(shown) >= progressEvery {
			shown = time.Now()
			terminal.Fprintf(d.Stderr, "waiting: %s\n", show.ReplicationProgress(&behind[0]))
		}
		if !backoff.Wait(ctx) {
			return all, context.Cause(ctx)
		}
		next, err := s.fetch(ctx, client)
		if err != nil {
			return all, err
		}
		for _, r := range behind {
			if !slices.ContainsFunc(next, func(n status.Replication) bool { return n.Bucket == r.Bucket && n.Destination() == r.Destination() }) {
				return next, fmt.Errorf("the rules of %s for %s were removed before all changes had arrived", r.Bucket, r.Destination())
			}
		}
		all = next
	}
}

// leftOut returns an error for each destination that has an empty queue only because its rules overlook versions.
func leftOut(all []status.Replication) (err error) {
	for _, r := range all {
		for _, text := range r.LeftOut() {
			err = errors.Join(err, errors.New(text))
		}
	}
	return err
}

type replicationVerifyCmd struct {
	Flags  adminFlags `embed:""`
	Bucket string     `arg:"" optional:"" name:"bucket" help:"Only this bucket."`
	Site   string     `name:"site" placeholder:"SITE" help:"Only destinations at this site."`
	JSON   bool       `name:"json" help:"Print the reports as JSON, for programs."`
}

// Help is shown under the usage line.
func (replicationVerifyCmd) Help() string {
	return `Compares the metadata of every version, including the checksums of its data, and sends no objects. To check that the data on a site is intact, run 'cairn verify' there. cairn also compares the sites automatically once a month.

The exit code is 0 if all are equal, 3 if any differ or are paused or a bucket of a whole store does not replicate, and 1 if any cannot be compared.`
}

// Run is called by kong.
func (v *replicationVerifyCmd) Run(ctx context.Context, d Deps) error {
	client, err := v.Flags.client(d)
	if err != nil {
		return err
	}
	reports, shown := []*status.ReplicationReport{}, time.Now()
	err = admin.VerifyReplication.Call(ctx, client, admin.SiteQuery{Bucket: v.Bucket, Site: v.Site}, func(l admin.ComparisonLine) error {
		if p := l.Progress; p != nil && time.Since(shown) >= progressEvery {
			shown = time.Now()
			terminal.Fprintf(d.Stderr, "comparing %s with %s/%s: %d versions, %s, %d differences\n", p.Bucket, p.Site, p.RemoteBucket, p.Compared, status.Bytes(int64(p.Bytes)), p.Differing)
		}
		if l.Report == nil {
			return nil
		}
		if reports = append(reports, l.Report); !v.JSON {
			show.ReplicationReport(d.Stdout, l.Report)
		}
		return nil
	})
	if v.JSON && (err == nil || len(reports) > 0) {
		if err := printJSON(d.Stdout, reports); err != nil {
			return err
		}
	}
	if err != nil {
		return explain(client, err)
	}
	if slices.ContainsFunc(reports, func(r *status.ReplicationReport) bool { return !r.Equal }) {
		return &codedError{code: ExitProblems}
	}
	return nil
}

type replicationResyncCmd struct {
	Flags    adminFlags `embed:""`
	Bucket   string     `arg:"" name:"bucket" help:"The bucket."`
	Site     string     `name:"site" placeholder:"SITE" help:"Only destinations at this site."`
	Deletes  bool       `name:"deletes" help:"Also send the deletes of versions that no rule sent at their time. The destination may have the last copies."`
	Undelete bool       `name:"undelete" help:"First send the versions again that the destination has removed, and wait for them."`
	Loss     bool       `name:"allow-loss" help:"Permanently replace the present objects of a site of kind s3 that did not come from this store."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (replicationResyncCmd) Help() string {
	return `cairn compares the bucket with its destinations in the background, and sends what they lack. That includes replicas, and versions from before the rules. Versions that exist only at a destination stay.

With --deletes, rules that replicate deletes permanently remove every version that was ever deleted here. 'cairn replication verify' lists these as not-deleted.`
}

// Run is called by kong.
func (r *replicationResyncCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	started, err := admin.Resync.Call(ctx, client, admin.ResyncRequest{Bucket: r.Bucket, Site: r.Site, Deletes: r.Deletes, AllowLoss: r.Loss, Undelete: r.Undelete})
	if err != nil {
		return explain(client, err)
	}
	if r.Undelete {
		terminal.Fprintf(d.Stdout, "deleted versions that were sent again: %d\n", started.Undeleted)
	}
	for _, to := range started.Destinations {
		terminal.Fprintf(d.Stdout, "resynchronizing %s to %s: 'cairn replication status %[1]s --wait' waits for the end\n", r.Bucket, to)
	}
	return nil
}

type replicationDeletesCmd struct {
	Flags  adminFlags `embed:""`
	Bucket string     `arg:"" name:"bucket" help:"The bucket."`
	State  string     `arg:"" name:"state" enum:"on,off" help:"on or off."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (replicationDeletesCmd) Help() string {
	return `With on, a version that a client permanently deletes here is also deleted at the destinations, ` +
		`which then no longer protect it against mistakes or attackers. This applies to all rules of the bucket that have no tag filter. ` +
		`The user at the destination needs s3:DeleteObjectVersion.

A destination without versioning then also gets ordinary deletes. ` +
		`What lifecycle rules expire is deleted only at destinations that share the bucket's home.`
}

// Run is called by kong.
func (r *replicationDeletesCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.ReplicateDeletes.Call(ctx, client, admin.DeletesRequest{Bucket: r.Bucket, On: r.State == "on"}); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "replication of deletes of versions is %s for %s\n", r.State, r.Bucket)
	return err
}
