package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type eventsCmd struct {
	Target  eventTargetCmd  `cmd:"" help:"Manage event targets."`
	Tail    eventTailCmd    `cmd:"" effect:"reads" help:"Print a bucket's events as they occur."`
	Replay  eventReplayCmd  `cmd:"" effect:"changes" help:"Send stored events or dead letters to a target again."`
	Dead    eventDeadCmd    `cmd:"" effect:"reads" help:"List events that a target kept rejecting."`
	Discard eventDiscardCmd `cmd:"" effect:"removes" help:"Delete the dead letters of a target without delivering them."`
	Status  eventStatusCmd  `cmd:"" effect:"reads" help:"Show queued and delivered events, and delivery errors."`
}

type eventStatusCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (eventStatusCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Any node reports for the whole store. ` +
		`Delivered and dropped events are counted from the beginning. ` +
		`The column "dead" shows the dead letters that cairn still retries.`
}

// Run is called by kong.
func (s *eventStatusCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := admin.GetEventsStatus.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(st)
	}
	show.Events(d.Stdout, &st, d.Now())
	return nil
}

type eventTailCmd struct {
	Flags    adminFlags `embed:""`
	Bucket   string     `arg:"" optional:"" name:"bucket" help:"Only events of this bucket. Without it, events of all buckets."`
	From     string     `name:"from" placeholder:"TIME|POSITION" help:"Where to start: a position from an earlier line, a time ('2027-01-02 15:04', '2h ago'), begin (the oldest stored event) or now. The default is now, or begin with --no-follow."`
	Follow   bool       `name:"follow" short:"f" xor:"follow" help:"Wait for new events. This is the default."`
	NoFollow bool       `name:"no-follow" xor:"follow" help:"Exit after the last stored event."`
	JSON     bool       `name:"json" lines:"" help:"Print lines of JSON. This is the default."`
}

// Help is shown under the usage line.
func (eventTailCmd) Help() string {
	return `Prints lines of JSON. A line with an event contains the S3 record and a position, from which a later tail can continue. A line with "lost" reports events that are no longer stored. Events of one key are in order. Only events that match the bucket's notification configuration are available. To store events without sending them, use a target of kind log.

  cairn events tail photos                       new events
  cairn events tail photos --from begin          all stored events, then new ones
  cairn events tail photos --no-follow | jq -r .event.s3.object.key

If the connection to the server fails, the command tries again.`
}

// tailRetries is how often in a row a tail that was cut off is begun again without a line.
const tailRetries = 20

// Run is called by kong.
func (t *eventTailCmd) Run(ctx context.Context, d Deps) error {
	client, err := t.Flags.client(d)
	if err != nil {
		return err
	}
	from, err := streamStart(d, t.From)
	if err != nil {
		return err
	}
	q := admin.StreamQuery{Bucket: t.Bucket, From: from, Follow: !t.NoFollow}
	if q.From == "" && t.NoFollow {
		q.From = "begin"
	}
	enc := terminal.NewEncoder(d.Stdout)
	shown := false
	for failed, begun := 0, false; ; {
		err := admin.StreamEvents.Call(ctx, client, q, func(l *status.EventLine) error {
			failed, begun = 0, true
			if l.Event != nil || l.Lost {
				shown = true
				if err := enc.Encode(l); err != nil {
					return &outputError{err}
				}
			}
			if l.Position != "" { // only now: a reader that continues from here must have seen the line
				q.From = l.Position
			}
			return nil
		})
		switch {
		case err == nil, ctx.Err() != nil:
			if !q.Follow && !shown {
				fmt.Fprintln(d.Stderr,
					"no events found: cairn stores only events that match the bucket's notification configuration (docs/start/events.md)")
			}
			return nil
		case !q.Follow || failed >= tailRetries || !begun && failed == 0 || !cut(err):
			return explain(client, err)
		}
		failed++
		if !retry.Sleep(ctx, tailPause) {
			return nil
		}
	}
}

// streamStart converts a time in --from for the server, which interprets positions, begin and now itself.
func streamStart(d Deps, from string) (string, error) {
	_, err := parseTime(from, d.Now(), timeRules{})
	if from == "" || from == "now" || err != nil && regexp.MustCompile(`^[A-Za-z][\w-]*\s*$`).MatchString(from) {
		return from, nil
	}
	at, err := d.readTime("--from", from, timeRules{})
	return at.UTC().Format(time.RFC3339Nano), err
}

// tailPause is how long a tail that was cut off waits before it is begun again.
const tailPause = 500 * time.Millisecond

// cut reports whether an interrupted stream may be resumed: the server reported no error, and the lines could be
// written.
func cut(err error) bool {
	var refused *admin.RefusedError
	var told *admin.StreamError
	var output *outputError
	return !errors.As(err, &told) && !errors.As(err, &output) && (!errors.As(err, &refused) || refused.Status == http.StatusServiceUnavailable)
}

type eventReplayCmd struct {
	Flags  adminFlags `embed:""`
	Target string     `arg:"" name:"target" help:"The name of the target."`
	From   string     `name:"from" placeholder:"TIME|POSITION" help:"Where to start: a position, a time ('2027-01-02 15:04', '2h ago') or begin, the oldest stored event (default)."`
	Bucket string     `name:"bucket" placeholder:"BUCKET" help:"Only events of this bucket."`
	Dead   bool       `name:"dead" help:"Send the dead letters instead, and remove those that the target accepts."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (eventReplayCmd) Help() string {
	return `Sends events again, up to the newest one at the start of the command. They keep their IDs and sequencers. New events are delivered at the same time, so the order between old and new events is not kept: compare sequencers.

If the command ends early, it prints a position. To continue from there, use --from.`
}

// Run is called by kong.
func (r *eventReplayCmd) Run(ctx context.Context, d Deps) error {
	if r.Dead && r.From != "" {
		return usage(errors.New("--from cannot be combined with --dead, which sends all dead letters again"))
	}
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	from, err := streamStart(d, r.From)
	if err != nil {
		return err
	}
	query := admin.ReplayQuery{Target: r.Target, From: from, Bucket: r.Bucket, Dead: r.Dead}
	p, err := admin.ReplayEvents.Call(ctx, client, query, func(p status.ReplayProgress) {
		terminal.Fprintf(d.Stderr, "replay: %d sent, %d rejected\n", p.Sent, p.Refused)
	})
	if p.Lost {
		fmt.Fprintln(d.Stderr, "replay: some events after this position are no longer stored")
	}
	if err != nil {
		if p.Position != "" {
			terminal.Fprintf(d.Stderr, "replay: %d sent; to continue: --from %s\n", p.Sent, p.Position)
		}
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "%d sent, %d rejected by the target\n", p.Sent, p.Refused)
	return err
}

type eventDeadCmd struct {
	Flags  adminFlags `embed:""`
	Target string     `arg:"" optional:"" name:"target" help:"The name of the target. Without it, all targets."`
	Limit  int        `name:"limit" default:"1000" placeholder:"N" help:"Maximum number of events (1000)."`
	JSON   bool       `name:"json" lines:"" help:"Print lines of JSON. This is the default."`
}

// Help is shown under the usage line.
func (eventDeadCmd) Help() string {
	return "Prints lines of JSON: the target, the time and reason of the rejection, and the S3 record. " +
		"cairn retries these dead letters automatically. To give them up, run 'cairn events discard TARGET'."
}

// Run is called by kong.
func (l *eventDeadCmd) Run(ctx context.Context, d Deps) error {
	if l.Limit < 1 || l.Limit > admin.DeadEventsMax {
		return usage(fmt.Errorf("--limit is %d: use 1 to %d", l.Limit, admin.DeadEventsMax))
	}
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	enc := terminal.NewEncoder(d.Stdout)
	err = admin.ListDeadEvents.Call(ctx, client, admin.DeadEventsQuery{Target: l.Target, Limit: l.Limit}, func(e *status.DeadEvent) error {
		if err := enc.Encode(e); err != nil {
			return &outputError{err}
		}
		return nil
	})
	if err != nil {
		return explain(client, err)
	}
	return nil
}

type eventDiscardCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Target  string     `arg:"" name:"target" help:"The name of the target."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (eventDiscardCmd) Help() string {
	return "Use this for events that the receiver will never accept. List them first with 'cairn events dead TARGET'. " +
		"'cairn events status' counts them as dropped. Queued events are not affected."
}

func (c *eventDiscardCmd) removal() string {
	return fmt.Sprintf("This permanently deletes all dead letters of event target %s. cairn will not deliver these events.", c.Target)
}

// Run is called by kong.
func (c *eventDiscardCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	result, err := admin.DiscardDeadEvents.Call(ctx, client, c.Target)
	if err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "discarded dead letters of target %s: %d\n", c.Target, result.Discarded)
	return err
}
