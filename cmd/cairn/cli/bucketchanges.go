package cli

import (
	"context"
	"errors"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type bucketChangesCmd struct {
	Flags  adminFlags    `embed:""`
	Bucket string        `arg:"" name:"bucket" help:"The bucket to examine."`
	Since  string        `name:"since" default:"24h ago" placeholder:"TIME" help:"Start of the period, such as yesterday or '2026-12-26 18:00' (default: 24h ago)."`
	Until  string        `name:"until" placeholder:"TIME" help:"End of the period (default: now)."`
	Step   time.Duration `name:"step" placeholder:"DURATION" help:"Time that one line covers, such as 1m (default: enough for at most 60 lines)."`
	Prefix string        `name:"prefix" placeholder:"PREFIX" help:"Count only the keys that begin with this."`
	JSON   bool          `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *bucketChangesCmd) Run(ctx context.Context, d Deps) (err error) {
	c.Bucket = trimBucketURL(c.Bucket)
	q, now := status.ChangesQuery{Bucket: c.Bucket, Prefix: c.Prefix, Step: c.Step}, d.Now()
	if c.Since == "" {
		return usage(errors.New("--since is empty: specify a time"))
	}
	if q.Since, err = d.readTime("--since", c.Since, timeRules{}); err != nil {
		return err
	}
	if q.Until, err = d.readTime("--until", c.Until, timeRules{}); err != nil {
		return err
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	changes, err := admin.GetChanges.Call(ctx, client, q, scanProgress(d))
	if err != nil {
		return explain(client, err)
	}
	if c.JSON {
		return printJSON(d.Stdout, changes)
	}
	show.Changes(d.Stdout, changes, now.Location())
	if !changes.Suggested.IsZero() {
		terminal.Fprintf(d.Stdout, "\nTo plan a restore to the moment before the first large burst of overwrites and deletions:\n  %s --plan\n",
			d.selected.restoreCommand(status.RestoreRequest{Bucket: c.Bucket, Prefix: c.Prefix, At: changes.Suggested.In(now.Location())}))
	}
	return nil
}
