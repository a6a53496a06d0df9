package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type traceCmd struct {
	Flags   adminFlags    `embed:""`
	Node    string        `name:"node" placeholder:"NAME" help:"Only requests to this node."`
	Bucket  string        `name:"bucket" placeholder:"BUCKET" help:"Only requests for this bucket."`
	Prefix  string        `name:"prefix" placeholder:"TEXT" help:"Only requests for an object whose key has this prefix."`
	User    string        `name:"user" placeholder:"WHO" help:"Only requests by this user: a name, an ARN or an access key."`
	Action  string        `name:"action" placeholder:"ACTION" help:"Only this operation: GetObject, s3:GetObject or iam:CreateUser."`
	Errors  bool          `name:"errors" help:"Only requests that failed."`
	Denied  bool          `name:"denied" help:"Only requests that were denied by permissions, or had wrong credentials."`
	Slower  time.Duration `name:"slower-than" placeholder:"DURATION" help:"Only requests that took at least this long, such as 100ms."`
	Limit   int           `name:"limit" placeholder:"N" help:"Stop after this many requests."`
	Timeout time.Duration `name:"timeout" placeholder:"DURATION" help:"Stop after this time."`
	JSON    bool          `name:"json" lines:"" help:"Print lines of JSON, for programs."`
}

// Help is shown under the usage line.
func (traceCmd) Help() string {
	return `Prints each request to S3, IAM, STS and KMS when it ends, until you press Ctrl-C. It needs no setup and stores nothing.

  cairn trace --bucket photos --errors
  cairn trace --slower-than 500ms --json`
}

// Run is called by kong.
func (t *traceCmd) Run(ctx context.Context, d Deps) error {
	if t.Slower < 0 || t.Limit < 0 || t.Timeout < 0 {
		return usage(errors.New("--slower-than, --limit and --timeout must not be negative"))
	}
	client, err := t.Flags.client(d)
	if err != nil {
		return err
	}
	watch, stop := context.WithCancel(ctx)
	defer stop()
	if t.Timeout > 0 {
		defer time.AfterFunc(t.Timeout, stop).Stop()
	}
	filter := status.TraceFilter{Node: t.Node, Bucket: t.Bucket, Prefix: t.Prefix, User: t.User, Action: t.Action, Errors: t.Errors, Denied: t.Denied, Slower: t.Slower}
	requests, watching := 0, false
	err = admin.Trace.Call(watch, client, filter, func(e status.TraceEvent) error {
		watching = watching || e.Watching
		if err := t.print(d, e, requests == 0); err != nil {
			return &outputError{err}
		}
		if e.Request != nil {
			if requests++; requests == t.Limit {
				stop()
			}
		}
		return watch.Err()
	})
	switch {
	case err == nil, ctx.Err() != nil, watch.Err() != nil && watching:
		return nil
	case watch.Err() != nil:
		return fmt.Errorf("no node could be traced within %s: see 'cairn status'", t.Timeout)
	}
	return explain(client, err)
}

func (t *traceCmd) print(d Deps, e status.TraceEvent, first bool) (err error) {
	switch r := e.Request; {
	case e.Note != "":
		terminal.Fprintf(d.Stderr, "note: %s\n", e.Note)
	case e.Node == "":
	case t.JSON:
		err = terminal.NewEncoder(d.Stdout).Encode(e)
	case e.Watching:
		terminal.Fprintf(d.Stderr, "watching node %s\n", e.Node)
	case e.Missing != "":
		terminal.Fprintf(d.Stderr, "incomplete: the requests of node %s are missing: %s\n", e.Node, e.Missing)
	case e.Dropped > 0:
		terminal.Fprintf(d.Stderr, "incomplete: node %s left out %d requests because the output is too slow; add a filter\n", e.Node, e.Dropped)
	case r != nil:
		const line = "%-12s  %-8s %-15s %-10s %10s %10s %9s %9s  %s\n"
		if first {
			terminal.Fprintf(d.Stdout, line, "TIME (UTC)", "NODE", "CLIENT", "USER", "DURATION", "FIRST BYTE", "IN", "OUT", "REQUEST")
		}
		_, err = terminal.Fprintf(d.Stdout, line, r.Time.UTC().Format("15:04:05.000"), e.Node, r.Client, cmp.Or(r.User, "-"),
			milliseconds(r.Seconds), milliseconds(r.FirstByteSeconds), status.Bytes(r.BytesIn), status.Bytes(r.BytesOut), requestSummary(r))
	}
	return err
}

func requestSummary(r *status.TracedRequest) string {
	text := fmt.Sprintf("%d %s", r.Status, r.Operation)
	if r.Bucket != "" {
		text += " " + r.Bucket
	}
	if key := cmp.Or(r.Key, r.Params["prefix"]); key != "" {
		text += "/" + key
	}
	if r.ErrorCode != "" {
		text += fmt.Sprintf(" (%s, request %s)", r.ErrorCode, r.ID)
	}
	return text
}
