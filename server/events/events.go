// Package events manages the events that ranges have written: delivery to targets, the targets with
// their secrets, dead letters, and the functions for users: progress, reading events, and sending
// them again.
package events

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/notification"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/server/events/delivery"
	"cairn/server/events/target"
	"cairn/server/events/target/catalog"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Nodes are all nodes of the store.
type Nodes interface {
	// EventWorkers returns the result of Events.WorkersHere of every node.
	EventWorkers(ctx context.Context) []status.EventWorker
}

// Config contains everything from the store that events need. All fields are required unless their comment explains the
// zero value.
type Config struct {
	Meta   *metaclient.Client
	Groups *multiraft.Host
	Nodes  Nodes
	Opener delivery.Opener
	Keys   Keys
	// Kinds contains the supported kinds of targets.
	Kinds catalog.Catalog

	Node        string // name of this process in the status of its work; may be ""
	Now         func() time.Time
	Logger      *slog.Logger
	Runner      *worker.Runner // lists the loops; may be nil
	Retention   time.Duration  // how long events are kept
	RetainBytes int64          // and how many bytes of them in each range
}

// Events handles all work on events except writing them: it delivers them, manages the targets, and lets users read
// events and send them again. All methods may be called concurrently.
type Events struct {
	cfg    Config
	meta   meta
	worker atomic.Pointer[delivery.Worker] // nil without workers
}

// New returns Events. Nothing is delivered before Start.
func New(cfg Config) *Events { return &Events{cfg: cfg, meta: meta{cfg.Meta, cfg.Groups}} }

// meta is the metadata plane for delivery and for readers of events.
type meta struct {
	client *metaclient.Client
	groups *multiraft.Host
}

var _ delivery.Meta = meta{}

// Led returns the ranges whose leaders are in this process.
func (m meta) Led() []topology.GroupID { return m.groups.LedRanges() }

// AllRanges returns all ranges, wherever they are led.
func (m meta) AllRanges() (ids []topology.GroupID) {
	for _, g := range m.client.AllRanges() {
		ids = append(ids, g.ID)
	}
	return ids
}

func (m meta) Read(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error {
	return m.client.ReadGroup(ctx, g, fn)
}

func (m meta) Propose(ctx context.Context, g topology.GroupID, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	return m.client.DoGroup(ctx, g, cmd)
}

func (m meta) Targets(ctx context.Context) (all []*metapb.SysTarget, err error) {
	err = m.client.System(ctx, func(r sysstate.Reader) error {
		all, err = r.Targets()
		return err
	})
	return all, err
}

// Poke reports that events were written, perhaps in a range that is led here.
func (e *Events) Poke() {
	if w := e.worker.Load(); w != nil {
		w.Poke()
	}
}

// Start starts to deliver the events of the ranges that are led here.
func (e *Events) Start() error {
	w, err := delivery.New(delivery.Config{
		Runner: e.cfg.Runner,
		Meta:   e.meta, Opener: e.cfg.Opener, Logger: e.cfg.Logger,
		Retention: e.cfg.Retention, RetainBytes: e.cfg.RetainBytes, Time: e.cfg.Groups.Time,
	})
	if err == nil {
		e.worker.Store(w)
	}
	return err
}

// Stop stops the delivery and aborts deliveries in progress.
func (e *Events) Stop() {
	if w := e.worker.Swap(nil); w != nil {
		w.Close()
	}
}

// AddTarget adds a target. It checks the settings without contacting the target. The secrets, by the names of settings,
// are stored sealed. With replace, the target replaces one with the same name, including its secrets. Queued events
// then go to the new one. Errors: InvalidArgument, Conflict (a target of that name exists).
func (e *Events) AddTarget(ctx context.Context, t *metapb.SysTarget, secrets map[string]string, replace bool) error {
	t = proto.CloneOf(t)
	t.Format, t.Secrets = 1, nil
	if err := e.cfg.Kinds.Validate(t, secrets); err != nil {
		return err
	}
	if len(secrets) > 0 {
		key, err := e.cfg.Keys.SealKey(true)
		if err != nil {
			return err
		}
		for name, secret := range secrets {
			t.Secrets = append(t.Secrets, &metapb.SealedKV{Name: name, Sealed: catalog.Seal(key, t.Name, name, secret)})
		}
	}
	slices.SortFunc(t.Settings, func(a, b *metapb.KV) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(t.Secrets, func(a, b *metapb.SealedKV) int { return strings.Compare(a.Name, b.Name) })
	_, err := e.meta.client.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutTarget{PutTarget: &metapb.PutTargetOp{Target: t, Replace: replace}}})
	if errs.Is(err, errs.Conflict) {
		return errs.New(errs.Conflict, "events", t.Name, "there is a target of that name: replace it with --replace, or choose another name")
	}
	e.Poke()
	return err
}

// HasSecrets reports whether a target has these secrets, and perhaps others.
func (e *Events) HasSecrets(ctx context.Context, name string, secrets map[string]string) (bool, error) {
	t, err := e.target(ctx, name)
	if err != nil || len(t.Secrets) == 0 {
		return len(secrets) == 0, err
	}
	stored, err := Unseal(e.cfg.Keys, t)
	same := 1
	for name, secret := range secrets {
		same &= subtle.ConstantTimeCompare([]byte(secret), []byte(stored[name]))
	}
	return same == 1, err
}

// RemoveTarget removes a target. Without force, it returns Conflict while events are queued for the target, dead
// letters are kept for it, or a bucket's configuration sends events to it. With force, delivery drops those events and
// dead letters, and later events for the target from rules that still name it. NotFound: the target does not exist.
func (e *Events) RemoveTarget(ctx context.Context, name string, force bool) error {
	if _, err := e.target(ctx, name); err != nil {
		return err
	}
	if !force {
		if err := e.unused(ctx, name); err != nil {
			return err
		}
	}
	op := &metapb.RemoveTargetOp{Name: name, Force: force}
	_, err := e.meta.client.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_RemoveTarget{RemoveTarget: op}})
	e.Poke()
	if err == nil && force {
		// A new target of that name must not get them. Delivery drops those that are left after an error.
		_, _ = e.discardDead(ctx, name)
	}
	return err
}

// DiscardDead drops the dead letters of a target, and returns their number. NotFound: the target does not exist.
func (e *Events) DiscardDead(ctx context.Context, name string) (status.DiscardedEvents, error) {
	if _, err := e.target(ctx, name); err != nil {
		return status.DiscardedEvents{}, err
	}
	n, err := e.discardDead(ctx, name)
	if n > 0 {
		e.cfg.Logger.Warn("dead letters discarded", "target", name, "events", n)
	}
	if err != nil {
		err = fmt.Errorf("cannot discard all dead letters of target %s, so repeat the command: %w", name, err)
	}
	return status.DiscardedEvents{Discarded: n}, err
}

func (e *Events) discardDead(ctx context.Context, name string) (n int64, err error) {
	for _, g := range e.meta.AllRanges() {
		for after := uint64(0); ; {
			page, err := e.deadPage(ctx, g, name, after, deadPage)
			if err != nil {
				return n, err
			}
			if len(page) == 0 {
				break
			}
			op := &metapb.DropDeadEventsOp{Target: name, Dropped: true}
			for _, d := range page {
				op.Seqs, after = append(op.Seqs, d.Seq), d.Seq
			}
			if _, err := e.meta.Propose(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_DropDeadEvents{DropDeadEvents: op}}); err != nil {
				return n, err
			}
			n += int64(len(page))
		}
	}
	return n, nil
}

// unused returns a Conflict that names the reason why the target is needed, or nil.
func (e *Events) unused(ctx context.Context, name string) error {
	if err := e.settled(ctx, name); err != nil { // before the events are counted: afterwards, no range writes new ones
		return err
	}
	var why []string
	queued, dead, err := e.waiting(ctx, name)
	if err != nil {
		return err
	}
	if queued > 0 {
		why = append(why, fmt.Sprintf("events that wait for it: %d", queued))
	}
	if dead > 0 {
		why = append(why, fmt.Sprintf("%d dead letters are kept for it", dead))
	}
	buckets, err := e.naming(ctx, name)
	if err != nil {
		return err
	}
	if len(buckets) > 0 {
		how := "name it"
		if name == rangestate.DefaultBus {
			how = "name it or EventBridge"
		}
		why = append(why, "notification configurations "+how+", of "+strings.Join(buckets, ", "))
	}
	if len(why) == 0 {
		return nil
	}
	return errs.Newf(errs.Conflict, "events", name, "%s: take it out of those configurations, and wait until all is delivered; "+
		"or remove it with --force, which drops its pending events and dead letters", strings.Join(why, "; "))
}

// settled returns a Conflict while the configuration of a bucket has not reached all of its ranges: they may still
// write events for the target.
func (e *Events) settled(ctx context.Context, name string) error {
	for after := storage.BucketID(0); ; {
		var page []*metapb.SysBucket
		err := e.meta.client.System(ctx, func(r sysstate.Reader) (err error) {
			page, err = r.PendingBuckets(after, bucketsPage)
			return err
		})
		if err != nil {
			return err
		}
		for _, b := range page {
			if b.State == metapb.BucketState_BUCKET_ACTIVE {
				return errs.Newf(errs.Conflict, "events", name, "bucket %s may still send events to the target, because its configuration is being changed: try again in a minute", b.Name)
			}
			after = storage.BucketID(b.Id)
		}
		if len(page) < bucketsPage {
			return nil
		}
	}
}

// waiting returns how many events are queued for a target in all ranges, and how many dead letters are kept for it.
// Unavailable: a range cannot be read.
func (e *Events) waiting(ctx context.Context, name string) (queued, dead int64, err error) {
	s, partial := e.sums(ctx, false, 0)
	if partial != "" {
		return 0, 0, errs.New(errs.Unavailable, "events", name, partial)
	}
	l := s.load(name)
	return l.Queued, l.DeadKept, nil
}

// namingMax limits the number of buckets that a response lists for a target.
const namingMax = 10

// bucketsPage is how many buckets are read in one step.
const bucketsPage = 500

// naming returns the names of the buckets whose notification configurations send events to a target, by name or through
// EventBridge. If there are too many buckets, the last element
// contains the number of the others.
func (e *Events) naming(ctx context.Context, name string) (out []string, err error) {
	more := 0
	for after := storage.BucketID(0); ; {
		var page []*metapb.SysBucket
		err := e.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
			if page, err = r.AllBuckets(after, bucketsPage); err != nil {
				return err
			}
			for i, b := range page {
				if page[i], err = r.BucketByID(storage.BucketID(b.Id)); err != nil { // including its configuration
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, b := range page {
			if !sendsTo(b.Notification, name) {
				continue
			}
			if len(out) < namingMax {
				out = append(out, b.Name)
			} else {
				more++
			}
		}
		if len(page) < bucketsPage {
			break
		}
		after = storage.BucketID(page[len(page)-1].Id)
	}
	if more > 0 {
		out = append(out, fmt.Sprintf("%d more", more))
	}
	return out, nil
}

// sendsTo reports whether a configuration sends events to a target.
func sendsTo(cfg *metapb.NotificationConfig, name string) bool {
	return cfg.GetEventBridge() && name == rangestate.DefaultBus || slices.ContainsFunc(cfg.GetRules(), func(rule *metapb.NotificationRule) bool {
		arn, ok := notification.ParseARN(rule.Arn)
		return ok && arn.Target() == name
	})
}

// target returns a target by its name. NotFound: it does not exist.
func (e *Events) target(ctx context.Context, name string) (*metapb.SysTarget, error) {
	all, err := e.meta.Targets(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		if t.Name == name {
			return t, nil
		}
	}
	return nil, errs.New(errs.NotFound, "events", name, "there is no target of that name: 'cairn events target list' shows all targets")
}

// ListTargets returns the configuration of all targets, sorted by name.
func (e *Events) ListTargets(ctx context.Context) ([]status.EventTarget, error) {
	all, err := e.meta.Targets(ctx)
	out := make([]status.EventTarget, 0, len(all))
	for _, t := range all {
		row := status.EventTarget{
			Name: t.Name, Kind: t.Kind, WhenFull: "drop", QueueMax: t.QueueMax, CloudEvents: t.CloudEvents, MinIOFormat: t.MinioFormat,
			Created: time.UnixMilli(t.CreatedMs).UTC(), Generation: t.Generation,
		}
		if t.WhenFull == metapb.WhenFull_HOLD_WRITES {
			row.WhenFull = "hold"
		}
		if t.AgeMaxMs > 0 {
			row.MaxAge = (time.Duration(t.AgeMaxMs) * time.Millisecond).String()
		}
		for _, kv := range t.Settings {
			if row.Settings == nil {
				row.Settings = map[string]string{}
			}
			row.Settings[kv.Name] = kv.Value
		}
		for _, kv := range t.Secrets {
			row.Secrets = append(row.Secrets, kv.Name)
		}
		out = append(out, row)
	}
	return out, err
}

// testTimeout limits how long targets may take to accept a test event.
const testTimeout = 10 * time.Second

// TestTarget checks whether a target would accept events, and sends it a test message. NotFound: it does not exist;
// InvalidRequest: the target fails, and why.
func (e *Events) TestTarget(ctx context.Context, name string) error {
	err := e.Announce(ctx, "", []string{name}, fmt.Appendf(nil, `{"Service":"cairn","Event":"s3:TestEvent","Time":%q,"Target":%q}`, e.cfg.Now().UTC().Format(time.RFC3339), name))
	if failed, ok := errors.AsType[*s3api.DestinationError](err); ok {
		if _, err := e.target(ctx, name); err != nil {
			return err
		}
		return errs.New(errs.InvalidRequest, "events", name, failed.Failed[0].Reason)
	}
	return err
}

var _ s3api.Destinations = (*Events)(nil)

// Announce implements s3api.Destinations.
func (e *Events) Announce(ctx context.Context, bucket string, names []string, body []byte) error {
	all, err := e.meta.Targets(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, testTimeout, fmt.Errorf("no response within %s", testTimeout))
	defer cancel()
	fails := make([]string, len(names)) // reasons; empty: the target accepts messages, or has accepted this one
	unknown := make([]bool, len(names))
	opened := make([]target.Target, len(names))
	rows := make([]*metapb.SysTarget, len(names))
	each := func(fn func(i int) error) (failed bool) {
		var wg sync.WaitGroup
		for i := range names {
			wg.Go(func() {
				if err := fn(i); err != nil {
					fails[i] = reason(ctx, err)
				}
			})
		}
		wg.Wait()
		return slices.ContainsFunc(fails, func(s string) bool { return s != "" })
	}
	defer func() {
		for _, t := range opened {
			if t != nil {
				t.Close()
			}
		}
	}()
	failed := each(func(i int) (err error) {
		at := slices.IndexFunc(all, func(t *metapb.SysTarget) bool { return t.Name == names[i] })
		if unknown[i] = at < 0; unknown[i] {
			return errors.New("there is no target of that name")
		}
		rows[i] = all[at]
		opened[i], err = e.cfg.Opener.Open(rows[i])
		return err
	})
	mayWrite := !failed
	failed = each(func(i int) error {
		if opened[i] == nil {
			return nil // of kind log, or it has failed above
		}
		// MinIO sends no test event for a new rule, and S3 none to a function, so their receivers do not expect one.
		if !mayWrite || rows[i].Kind == "lambda" || (rows[i].MinioFormat && bucket != "") {
			return check(ctx, opened[i])
		}
		if rows[i].Kind == "mail" { // sending succeeds although the server rejects some of the recipients
			if err := check(ctx, opened[i]); err != nil {
				return err
			}
		}
		return sendTest(ctx, opened[i], testMessage(rows[i], bucket, e.cfg.Now(), body))
	})
	if !failed {
		return nil
	}
	out := &s3api.DestinationError{}
	for i, why := range fails {
		if why != "" {
			out.Failed = append(out.Failed, s3api.FailedDestination{Target: names[i], Reason: why, Unknown: unknown[i]})
		}
	}
	return out
}

// check calls to.Check, but does not require permissions that only the check needs.
func check(ctx context.Context, to target.Target) error {
	if err := to.Check(ctx); !errors.Is(err, target.ErrCheckDenied) {
		return err
	}
	return nil
}

// sendTest sends a test event. Only a failure leads to a check, whose error has better instructions.
func sendTest(ctx context.Context, to target.Target, m target.Message) error {
	_, err := to.Send(ctx, []target.Message{m})
	if err == nil || ctx.Err() != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout/4)
	defer cancel()
	why := check(ctx, to)
	switch {
	case why == nil || ctx.Err() != nil:
		return err
	case strings.Contains(why.Error(), err.Error()):
		return why
	}
	return fmt.Errorf("%w. A check reports: %w", err, why)
}

// Notify sends a target a message, as JSON, that is not the event of an object. It returns when the target has accepted
// the message. NotFound: the target does not exist; InvalidRequest: the target fails, and why.
func (e *Events) Notify(ctx context.Context, name string, body []byte) error {
	row, err := e.target(ctx, name)
	if err != nil {
		return err
	}
	to, err := e.cfg.Opener.Open(row)
	if err != nil || to == nil { // of kind log
		return err
	}
	defer to.Close()
	limit := target.SendTimeout(to, testTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %s", limit))
	defer cancel()
	m := testMessage(row, "", e.cfg.Now(), body)
	m.Event = "Alarm"
	if _, err := to.Send(ctx, []target.Message{m}); err != nil {
		return errs.New(errs.InvalidRequest, "events", name, reason(ctx, err))
	}
	return nil
}

// testMessage returns a test event in the format of the target's events.
func testMessage(row *metapb.SysTarget, bucket string, now time.Time, body []byte) target.Message {
	m := target.Message{ID: testID(), Bucket: bucket, Event: "TestEvent", Time: now, Body: body}
	if row.CloudEvents {
		m.Body, m.Type = notification.CloudTestMessage(m.ID, now.UnixMilli(), body), target.CloudEvent
	}
	return m
}

// reason returns the text of an error. If ctx has ended, it also states why.
func reason(ctx context.Context, err error) string {
	if ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) {
		return fmt.Sprintf("%v: %v", context.Cause(ctx), err)
	}
	return err.Error()
}

// testID returns a new ID in the format of event IDs.
func testID() string {
	var b [16]byte
	rand.Read(b[:])
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
