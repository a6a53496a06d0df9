package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type bucketRestoreCmd struct {
	Flags      adminFlags `embed:""`
	Confirm    yesFlag    `embed:""`
	Bucket     string     `arg:"" name:"bucket" help:"The bucket to restore."`
	At         string     `name:"at" placeholder:"TIME" help:"The time to return to: '2026-12-26 18:00', 'yesterday 18:00 UTC' or '2h ago'."`
	Prefix     string     `name:"prefix" xor:"keys" placeholder:"PREFIX" help:"Restore only the keys that begin with this, such as reports/."`
	Key        string     `name:"key" xor:"keys" placeholder:"KEY" help:"Restore only this key."`
	KeepPublic bool       `name:"keep-public" help:"Let objects return with their public ACLs (default: they return private)."`
	NewDates   bool       `name:"new-dates" help:"Copy the objects that would return with their old dates, so that caches and 'aws s3 sync' notice them."`
	LocalView  bool       `name:"local-view" help:"Restore what this site knows of that time, even if it has not seen all writes."`
	Strict     bool       `name:"strict" help:"Also exit with 3 if versions may be missing, as in a bucket without history."`
	Examples   int        `name:"examples" placeholder:"N" help:"Name up to N keys for each case in the plan (default: 5)."`
	Plan       bool       `name:"plan" xor:"mode" help:"Only show what would change."`
	NoWait     bool       `name:"no-wait" xor:"mode" help:"Return as soon as the restore has started."`
	Status     bool       `name:"status" xor:"mode" help:"Show the running or latest restore."`
	Cancel     bool       `name:"cancel" xor:"mode" help:"Stop the running restore. Keys that it has restored stay restored."`
	JSON       bool       `name:"json" help:"Print JSON, for programs."`

	plan *status.RestorePlan
}

// Help is shown under the usage line.
func (bucketRestoreCmd) Help() string {
	return `Makes a bucket, a folder or one key look as it did at an earlier time. The bucket needs versioning or history. The command shows its plan and asks first. A time without a zone is in this machine's zone.

The restore runs in the store, and continues if this command or a server stops. It leaves keys alone that clients change meanwhile. At the end, it prints the command that undoes it, if there is one. The exit code is 1 if a key could not be restored. It is 3 if keys were only left alone, noncurrent versions could not return, this site may have missed writes, or another site is not known to be equal.`
}

func (c *bucketRestoreCmd) showPlan(ctx context.Context, d Deps) error {
	c.Bucket = trimBucketURL(c.Bucket)
	switch managing := c.Status || c.Cancel; {
	case managing && (c.At+c.Prefix+c.Key != "" || c.KeepPublic || c.NewDates || c.LocalView || c.Examples != 0):
		return usage(errors.New("--status and --cancel take only the bucket, which has one restore at a time"))
	case managing:
		return nil
	case c.At == "":
		return usage(fmt.Errorf("specify the time with --at. To find it, run 'cairn bucket changes %s'", c.Bucket))
	}
	at, err := d.readTime("--at", c.At, timeRules{exact: true})
	if err != nil {
		return err
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	q := status.RestoreRequest{
		Bucket: c.Bucket, Prefix: c.Prefix, Key: c.Key, At: at, KeepPublic: c.KeepPublic, NewDates: c.NewDates, LocalView: c.LocalView, Examples: c.Examples,
	}
	if c.plan, err = admin.PlanRestore.Call(ctx, client, q, scanProgress(d)); err != nil {
		return explain(client, err)
	}
	if name := c.Prefix + c.Key; name != "" && c.plan.Examined == 0 {
		return noSuchKeysError(c.Bucket, name)
	}
	out := d.Stdout
	if c.JSON && c.Plan {
		return printJSON(out, c.plan)
	} else if c.JSON {
		out = d.Stderr
	}
	d.selected.inNotes(c.plan.Notes)
	show.RestorePlan(out, c.plan, d.Now())
	for _, n := range c.plan.Notes {
		if n.Kind == "private" && !c.KeepPublic {
			fmt.Fprintln(out, "\nTo restore public ACLs too, add --keep-public.")
		}
	}
	if _, err = fmt.Fprintln(out); err == nil && !c.Plan {
		err = c.refusal()
	}
	return err
}

func (c *bucketRestoreCmd) refusal() error {
	if c.plan.Refusal == "" {
		return nil
	}
	return fmt.Errorf("nothing was changed, because %s", c.plan.Refusal)
}

func noSuchKeysError(bucket, name string) error {
	return fmt.Errorf("bucket %s has no versions or history for %q: check the spelling, and leave out the bucket's name and a leading slash. A folder needs --prefix", bucket, name)
}

func (c *bucketRestoreCmd) removal() string {
	if c.Plan || c.Status || c.Cancel {
		return ""
	}
	if c.plan != nil && c.plan.Retention != "" {
		return fmt.Sprintf("This changes the objects of bucket %s as the plan shows, and locks the copies: %s. Another restore does not undo the lock.", c.Bucket, c.plan.Retention)
	}
	return fmt.Sprintf("This changes the objects of bucket %s as the plan shows, and reverts good changes too. Another restore can undo it, unless the plan says otherwise.", c.Bucket)
}

// Run is called by kong.
func (c *bucketRestoreCmd) Run(ctx context.Context, d Deps) error {
	if c.Plan {
		return c.refusal()
	}
	var job *status.RestoreJob
	err := c.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) (err error) {
		switch {
		case c.Status:
			job, err = admin.GetRestore.Call(ctx, client, c.Bucket)
		case c.Cancel:
			if job, err = admin.CancelRestore.Call(ctx, client, c.Bucket); err == nil && job.State == status.RestoreDone {
				fmt.Fprintln(d.Stderr, "Nothing was canceled, because the latest restore has already ended.")
			}
		default:
			job, err = admin.StartRestore.Call(ctx, client, c.plan.RestoreRequest)
		}
		return err
	})
	if err != nil {
		return err
	}
	if c.Cancel || c.NoWait || c.Status && job.State == status.RestoreRunning {
		return c.print(d, job)
	}
	if !c.Status {
		job, err = c.follow(ctx, d, job)
	}
	if err != nil {
		return fmt.Errorf("%w. The restore does not depend on this command: see 'cairn bucket restore %s --status'", err, c.Bucket)
	}
	switch err := c.print(d, job); {
	case err != nil:
		return err
	case job.State == status.RestoreCanceled:
		return errors.New("the restore was canceled before it had examined all keys")
	case job.Failed > 0:
		return fmt.Errorf("%d of %d keys could not be restored. To list the keys that remain, run: %s --plan --examples %d",
			job.Failed, job.Examined, d.selected.restoreCommand(job.RestoreRequest), job.Failed+job.Skipped)
	case job.Incomplete(), c.Strict && len(job.Warnings) > 0:
		return &codedError{code: ExitProblems}
	}
	return nil
}

// restorePatience is how long the command waits for a server that restarts.
const restorePatience = 2 * time.Minute

// follow shows the progress of a restore, and returns its result.
func (c *bucketRestoreCmd) follow(ctx context.Context, d Deps, job *status.RestoreJob) (*status.RestoreJob, error) {
	client, err := c.Flags.client(d)
	if err != nil {
		return nil, err
	}
	terminal.Fprintln(d.Stderr, d.selected.inAdvice(fmt.Sprintf("The restore has started. It continues without this command, unless you run 'cairn bucket restore %s --cancel'.", c.Bucket)))
	printed, answered := d.Now(), d.Now()
	for pause := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); job.State == status.RestoreRunning; {
		if !pause.Wait(ctx) {
			return nil, errors.New("interrupted")
		}
		limited, cancel := context.WithTimeout(ctx, statusTimeout)
		latest, err := admin.GetRestore.Call(limited, client, c.Bucket)
		cancel()
		refused, isRefused := errors.AsType[*admin.RefusedError](err)
		switch {
		case err == nil && !latest.Started.Equal(job.Started):
			return nil, errors.New("another restore has begun since, so the result of this one is only in the server's log")
		case err == nil:
			job, answered = latest, d.Now()
		case isRefused && refused.Status < http.StatusTooManyRequests || d.Now().Sub(answered) > restorePatience:
			return nil, explain(client, err)
		default:
			job.Error = explain(client, err).Error()
		}
		if d.Now().Sub(printed) >= progressEvery {
			printed = d.Now()
			terminal.Fprintf(d.Stderr, "restore: %d of %d keys examined, %d changed, %s copied\n",
				job.Examined, max(job.Examined, c.plan.Examined), job.Changed(), status.Bytes(job.CopiedBytes))
			if job.Comparing {
				terminal.Fprintf(d.Stderr, "restore: done at this site, and waiting for the other sites\n")
			}
			if job.Error != "" {
				terminal.Fprintf(d.Stderr, "restore: waiting: %s\n", job.Error)
			}
		}
	}
	return job, nil
}

func (c *bucketRestoreCmd) print(d Deps, job *status.RestoreJob) error {
	if c.JSON {
		return printJSON(d.Stdout, job)
	}
	if c.plan == nil {
		show.RestoreRequest(d.Stdout, job.RestoreRequest, d.Now())
	}
	d.selected.inNotes(job.Notes)
	show.RestoreResult(d.Stdout, job)
	if c.Status && len(job.Earlier) > 0 {
		terminal.Fprintf(d.Stdout, "\nTo return to the time before an earlier restore:\n")
		for _, e := range job.Earlier {
			printUndoCommand(d, job.Bucket, e)
		}
	}
	if job.State == status.RestoreRunning && !c.Status {
		terminal.Fprintf(d.Stdout, "\n%s\n", d.selected.inAdvice(fmt.Sprintf("To see the progress, run 'cairn bucket restore %s --status'.", job.Bucket)))
	}
	if job.State == status.RestoreRunning || job.State == status.RestoreDone && job.Unchanged == job.Examined {
		return nil
	}
	printUndo(d, job)
	return nil
}

func printUndo(d Deps, job *status.RestoreJob) {
	heading := "To undo this restore:"
	for _, n := range job.Notes {
		if n.Kind == status.NoteUndoImpossible && n.Keys == job.Changed() {
			terminal.Fprintf(d.Stdout, "\nThis restore cannot be undone.\n")
			return
		}
		if strings.HasPrefix(n.Kind, status.NoteUndoPrefix) {
			heading = "To undo this restore, as far as the notes above allow:"
		}
	}
	terminal.Fprintf(d.Stdout, "\n%s\n", heading)
	printUndoCommand(d, job.Bucket, status.EarlierRestore{Prefix: job.Prefix, Key: job.Key, Started: job.Started})
}

func printUndoCommand(d Deps, bucket string, e status.EarlierRestore) {
	undo := status.RestoreRequest{Bucket: bucket, Prefix: e.Prefix, Key: e.Key, At: e.Started.In(d.Now().Location())}
	terminal.Fprintf(d.Stdout, "  %s --keep-public\n", d.selected.restoreCommand(undo))
}

// restoreCommand returns the command line for the keys and the time of a request.
func (s selection) restoreCommand(q status.RestoreRequest) string {
	line := fmt.Sprintf("cairn bucket restore %s --at '%s'", q.Bucket, status.ExactTime(q.At))
	if q.Prefix != "" {
		line += " --prefix=" + shellQuote(q.Prefix)
	}
	if q.Key != "" {
		line += " --key=" + shellQuote(q.Key)
	}
	if q.LocalView {
		line += " --local-view"
	}
	return line + s.flags
}

func scanProgress(d Deps) func(status.ScanProgress) {
	last := d.Now()
	return func(p status.ScanProgress) {
		if now := d.Now(); now.Sub(last) >= progressEvery {
			last = now
			terminal.Fprintf(d.Stderr, "%d keys examined\n", p.Keys)
		}
	}
}
