package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/recovery/history"
	"cairn/server/status"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type bucketHistoryCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Days    *int       `name:"days" placeholder:"N" help:"Keep removed versions for N days. 0 turns history off."`
	Now     bool       `name:"now" help:"Begin a shorter period immediately. Needs the data directory of the node."`
	JSON    bool       `name:"json" help:"Print JSON, for programs."`
	Bucket  string     `arg:"" name:"bucket" help:"The bucket."`
}

// Help is shown under the usage line.
func (bucketHistoryCmd) Help() string {
	return `History keeps deleted, overwritten and expired versions, even without versioning. No S3 request can read or delete them, and the deletion of their KMS key waits for them. A shorter period begins only after the present one has passed.

  cairn bucket history photos --days 30`
}

func (c *bucketHistoryCmd) removal() string {
	if !c.Now || c.Days == nil {
		return ""
	}
	if *c.Days == 0 {
		return fmt.Sprintf("This permanently deletes the whole history of bucket %s.", trimBucketURL(c.Bucket))
	}
	return fmt.Sprintf("This permanently deletes the versions that were removed more than %s ago from the history of bucket %s.",
		count(*c.Days, "day"), trimBucketURL(c.Bucket))
}

// Run is called by kong.
func (c *bucketHistoryCmd) Run(ctx context.Context, d Deps) (err error) {
	c.Bucket = trimBucketURL(c.Bucket)
	to := status.HistoryChange{Bucket: c.Bucket, Now: c.Now}
	if c.Now && c.Days == nil {
		return usage(errors.New("--now needs the new period: add --days"))
	}
	if c.Now {
		if to.Token, err = c.Flags.purgeToken(d); err != nil {
			return err
		}
	}
	return c.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) (err error) {
		var h *status.History
		if c.Days == nil {
			h, err = admin.GetHistory.Call(ctx, client, c.Bucket)
		} else {
			to.Days = *c.Days
			h, err = admin.SetHistory.Call(ctx, client, to)
		}
		if err != nil {
			return err
		}
		if c.JSON {
			return printJSON(d.Stdout, h)
		}
		var text strings.Builder
		show.History(&text, h)
		terminal.Fprintf(d.Stdout, "%s", terminal.Formatted(d.selected.inAdvice(text.String())))
		return nil
	})
}

func (f *adminFlags) purgeToken(d Deps) (string, error) {
	if d.remote() { // the token of a local node must not be sent to another store
		return "", errors.New("ending history early does not work with a context: run the command on a node, with its --data-dir")
	}
	token, err := history.ReadToken(vfsx.OS(), f.DataDir)
	if err != nil {
		return "", fmt.Errorf("ending history early needs access to the files of the node: %w; run the command on that node, with its --data-dir", err)
	}
	return token, nil
}

type bucketPurgeCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Prefix  *string    `name:"prefix" placeholder:"PREFIX" help:"Select the keys with this prefix."`
	Key     *string    `name:"key" placeholder:"KEY" help:"Select exactly this key."`
	Before  *string    `name:"before" placeholder:"TIME" help:"Select versions that were removed before this time, such as '7d ago'."`
	All     bool       `name:"all" help:"Select the whole history of the bucket."`
	Plan    bool       `name:"plan" help:"Only show how much would be deleted."`
	JSON    bool       `name:"json" help:"Print JSON, for programs."`
	Bucket  string     `arg:"" name:"bucket" help:"The bucket."`

	request status.PurgeRequest
	plan    status.Purge
}

// Help is shown under the usage line.
func (bucketPurgeCmd) Help() string {
	return `Permanently deletes versions from history, for a full store or a legal erasure. Visible versions and other sites are not affected. Run it on a node: it needs a file in the node's data directory. cairn records every purge.

  cairn bucket purge photos --before '7d ago'
  cairn bucket purge photos --key people/ann.jpg`
}

func (c *bucketPurgeCmd) parse(d Deps) error {
	if c.All != (cmp.Or(c.Prefix, c.Key, c.Before) == nil) {
		return errors.New("specify either --all, or a part of the history with --prefix, --key or --before")
	}
	c.Bucket = trimBucketURL(c.Bucket)
	c.request = status.PurgeRequest{Bucket: c.Bucket, Prefix: *cmp.Or(c.Prefix, new(string)), Key: *cmp.Or(c.Key, new(string))}
	if c.Before == nil {
		return nil
	}
	before, err := d.readTime("--before", *c.Before, timeRules{})
	c.request.Through = before.Add(-time.Millisecond)
	return err
}

func (c *bucketPurgeCmd) showPlan(ctx context.Context, d Deps) error {
	if err := c.parse(d); err != nil {
		return usage(err)
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	c.plan, err = admin.PlanPurge.Call(ctx, client, c.request, func(p status.Purge) { terminal.Fprintf(d.Stderr, "found %s so far\n", p.Amount()) })
	if err != nil {
		return explain(client, err)
	}
	switch name := c.request.Prefix + c.request.Key; {
	case c.plan.Versions > 0 && !c.JSON:
		show.PurgePlan(d.Stdout, c.plan, c.request, d.Now())
	case c.plan.Versions > 0 && !c.Plan:
		show.PurgePlan(d.Stderr, c.plan, c.request, d.Now())
	case c.plan.Versions+c.plan.Visible == 0 && name != "" && c.Before == nil && !c.Plan: // a typo must not pass for an erasure
		return noSuchKeysError(c.Bucket, name)
	}
	if c.removal() != "" {
		c.request.Through = c.plan.Through
		c.request.Token, err = c.Flags.purgeToken(d)
	}
	return err
}

func (c *bucketPurgeCmd) removal() string {
	if c.Plan || c.plan.Versions == 0 {
		return ""
	}
	return fmt.Sprintf("This permanently deletes %s, removed up to %s, from the history of bucket %s.", c.plan.Amount(), status.ExactTime(c.plan.Through), c.Bucket)
}

// Run is called by kong.
func (c *bucketPurgeCmd) Run(ctx context.Context, d Deps) error {
	result := c.plan
	if c.removal() != "" {
		client, err := c.Flags.client(d)
		if err != nil {
			return err
		}
		result, err = admin.PurgeHistory.Call(ctx, client, c.request, func(p status.Purge) {
			terminal.Fprintf(d.Stderr, "purged %d of %s\n", p.Versions, c.plan.Amount())
		})
		if err != nil {
			return explain(client, err)
		}
	}
	switch {
	case c.JSON:
		return printJSON(d.Stdout, result)
	case c.plan.Versions == 0:
		terminal.Fprintf(d.Stdout, "The history of bucket %s has no such versions. Nothing was changed.\n", c.Bucket)
	case c.Plan:
		terminal.Fprintf(d.Stdout, "A purge would delete %s, removed up to %s. Nothing was changed.\n", result.Amount(), status.ExactTime(result.Through))
	default:
		terminal.Fprintf(d.Stdout, "Purged %s at this site. cairn frees the space in the background.\n", result.Amount())
	}
	if result.Visible > 0 && cmp.Or(c.Prefix, c.Key) != nil {
		terminal.Fprintf(d.Stdout, "The selected keys still have visible versions or delete markers (%d). To erase them, delete them and purge again.\n", result.Visible)
	}
	return nil
}
