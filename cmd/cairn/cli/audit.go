package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type auditCmd struct {
	Start  auditStartCmd  `cmd:"" effect:"changes" help:"Start recording every request."`
	Stop   auditStopCmd   `cmd:"" effect:"changes" help:"Stop recording."`
	Status auditStatusCmd `cmd:"" effect:"reads" help:"Show the destination of the records, delivery progress and errors."`
	Find   auditFindCmd   `cmd:"" effect:"reads" help:"Search the recorded requests."`
}

type auditStartCmd struct {
	Flags    adminFlags  `embed:""`
	Bucket   string      `name:"bucket" placeholder:"BUCKET" help:"Write records to this bucket, in the layout of CloudTrail: one file per minute from each node."` //nolint:lll // a tag cannot be wrapped
	Prefix   string      `name:"prefix" placeholder:"TEXT" help:"Prefix of the object keys in the bucket."`
	Target   string      `name:"target" placeholder:"NAME" help:"Send records to this event target instead: see 'cairn events target'."`
	File     bool        `name:"file" help:"Write records to the file audit.log in each node's data directory instead, one per line."`
	Later    bool        `name:"later" help:"Respond to requests before their records are on disk. A record is safe up to a second later, and a crash may lose the last second."`
	WhenFull string      `name:"when-full" enum:"hold,drop" default:"hold" help:"What to do when records cannot be delivered and their space is full. hold: reject requests (503). drop: discard and count records."`
	Space    config.Size `name:"space" placeholder:"SIZE" help:"Space for undelivered records on each node (1GiB)."`
	Keep     config.Size `name:"keep" placeholder:"SIZE" help:"Space for delivered records on each node, for 'cairn audit find' (256MiB)."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (auditStartCmd) Help() string {
	return `When this command returns, all nodes record every request: S3, IAM, STS, KMS and the admin API. To change the settings, run it again; no record is lost.

  aws s3 mb s3://audit
  cairn audit start --bucket audit
  cairn audit find --bucket photos --since 1h`
}

// Run is called by kong.
func (a *auditStartCmd) Run(ctx context.Context, d Deps) error {
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	t := &status.Trail{Bucket: a.Bucket, Prefix: a.Prefix, Target: a.Target, File: a.File, Later: a.Later, Hold: a.WhenFull == "hold", Space: int64(a.Space), Keep: int64(a.Keep)}
	if err := admin.EnableAudit.Call(ctx, client, t); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "recording every request to %s\n", show.TrailPlace(t))
	return err
}

type auditStopCmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (a *auditStopCmd) Run(ctx context.Context, d Deps) error {
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.DisableAudit.Call(ctx, client, admin.None{}); err != nil {
		return explain(client, err)
	}
	_, err = fmt.Fprintln(d.Stdout, "recording stopped; existing records will still be delivered")
	return err
}

type auditStatusCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (a *auditStatusCmd) Run(ctx context.Context, d Deps) error {
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := admin.GetAudit.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if a.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(st)
	}
	show.Audit(d.Stdout, &st, d.Now())
	return nil
}

type auditFindCmd struct {
	Flags   adminFlags `embed:""`
	User    string     `name:"user" placeholder:"WHO" help:"Only requests by this user: a name, an ARN, an access key or an account number."`
	Bucket  string     `name:"bucket" placeholder:"BUCKET" help:"Only requests for this bucket."`
	Key     string     `name:"key" placeholder:"KEY" help:"Only requests for this object; * at the end matches all keys with this prefix."`
	Action  string     `name:"action" placeholder:"ACTION" help:"Only requests with this action: GetObject, s3:GetObject or iam:CreateUser."`
	Denied  bool       `name:"denied" help:"Only requests that were denied by permissions."`
	Changes bool       `name:"changes" help:"Only requests that may have changed something."`
	Request string     `name:"request" placeholder:"ID" help:"Only the request with this x-amz-request-id."`
	Event   string     `name:"event" placeholder:"ID" help:"Only the record with this eventID."`
	Since   string     `name:"since" placeholder:"TIME" help:"Only requests since this time: '2h ago', 'yesterday 18:00' or '2027-01-02 15:04 +01:00'."` //nolint:lll // a tag cannot be wrapped
	Until   string     `name:"until" placeholder:"TIME" help:"Only requests before this time."`
	Limit   int        `name:"limit" default:"100" placeholder:"N" help:"Maximum number of records, newest first (100, at most 1000)."`
	Follow  bool       `name:"follow" short:"f" help:"Keep printing new records."`
	JSON    bool       `name:"json" lines:"" help:"Print the complete records as JSON, one per line."`
}

// Help is shown under the usage line.
func (auditFindCmd) Help() string {
	return `Searches all nodes, and the audit bucket for records that the nodes no longer store. The newest record comes last.

  cairn audit find --bucket photos --key 2026/a.jpg --since 7d
  cairn audit find --user ann --denied
  cairn audit find --action DeleteObject --json | jq .userIdentity.arn`
}

// Run is called by kong.
func (a *auditFindCmd) Run(ctx context.Context, d Deps) error {
	q := &status.AuditQuery{User: a.User, Bucket: a.Bucket, Key: a.Key, Action: a.Action, Denied: a.Denied, Request: a.Request, Event: a.Event, Limit: a.Limit}
	if a.Changes {
		q.Changes = &a.Changes
	}
	var err error
	if q.Since, q.Until, err = a.period(d); err != nil {
		return err
	}
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	shown := map[string]bool{} // records of the last response, so that following shows nothing twice
	for {
		out, err := admin.FindRecords.Call(ctx, client, q)
		if err != nil {
			if ctx.Err() != nil && a.Follow {
				return nil
			}
			return explain(client, err)
		}
		for _, m := range out.Missing {
			terminal.Fprintln(d.Stderr, "incomplete:", m)
		}
		slices.Reverse(out.Records)
		fresh := slices.DeleteFunc(slices.Clone(out.Records), func(r status.AuditRecord) bool { return shown[r.ID] })
		if err := a.print(d.Stdout, fresh); err != nil {
			return err
		}
		if !a.Follow {
			return nil
		}
		clear(shown)
		for _, r := range out.Records {
			shown[r.ID] = true
		}
		if n := len(out.Records); n > 0 {
			q.Since = out.Records[n-1].Time.Add(-5 * time.Second) // clocks of nodes differ a little
		}
		q.Limit = 1000
		if !retry.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

func (a *auditFindCmd) print(w io.Writer, records []status.AuditRecord) error {
	if a.JSON {
		for _, r := range records {
			var line bytes.Buffer // the response had it on several lines
			if err := json.Compact(&line, r.Record); err != nil {
				return err
			}
			if _, err := terminal.Fprintln(w, line.String()); err != nil {
				return err
			}
		}
		return nil
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, r := range records {
		terminal.Fprintln(t, terminal.Formatted(show.AuditLine(&r)))
	}
	return t.Flush()
}

// period reads --since and --until.
func (a *auditFindCmd) period(d Deps) (since, until time.Time, err error) {
	if since, err = d.readTime("--since", a.Since, timeRules{}); err != nil {
		return since, until, err
	}
	until, err = d.readTime("--until", a.Until, timeRules{})
	return since, until, err
}
