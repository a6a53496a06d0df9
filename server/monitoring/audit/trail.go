package audit

import (
	"context"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/monitoring/audit/journal"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// trailKey is the row of the system group with the destination of records. It is next to the rows of identities, so
// every node applies a change before that change is acknowledged.
const trailKey = "audit/trail"

// Limits for the settings of a trail.
const (
	spaceMin     = 64 << 20
	SpaceDefault = 1 << 30 // bytes on each node for records that cannot be delivered
	KeepDefault  = 256 << 20
)

// knownTrail is the trail that belongs to a mark of the configuration.
type knownTrail struct {
	mark   uint64
	row    status.Trail
	moment s3api.Moment
}

// current returns the trail that applies to requests that begin now.
func (a *Audit) current() *knownTrail {
	mark, leased := a.cfg.Meta.ConfigMark()
	if t := a.trail.Load(); t != nil && (t.mark == mark || !leased) {
		return t
	}
	return a.look(mark)
}

// Requests wait until the trail is known, because they may have to be recorded. While it cannot be read, not every
// request tries to read it.
const (
	lookTimeout = 2 * time.Second
	lookAgain   = time.Second
)

// look reads the trail. While it cannot be read, the last known trail applies. A node that has never known it records
// requests, so that no records are missing if there is a trail.
func (a *Audit) look(mark uint64) *knownTrail {
	a.looking <- struct{}{}
	defer func() { <-a.looking }()
	old := a.trail.Load()
	if old == nil {
		old = &knownTrail{moment: s3api.BeforeResponse}
	} else if old.mark == mark {
		return old
	}
	if time.Since(a.failed) < lookAgain {
		return old
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	var row status.Trail
	err := a.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		row, err = readTrail(rows.New(r, operation))
		return err
	})
	if err != nil {
		a.cfg.Logger.Debug("cannot read audit trail settings", "err", err)
		a.failed = time.Now()
		return old
	}
	t := &knownTrail{mark: mark, row: row}
	if row.On {
		if t.moment = s3api.BeforeResponse; row.Later {
			t.moment = s3api.AtEnd
		}
	}
	a.journal.Set(journal.Limits{Wait: row.On && !row.Later, Hold: row.On && row.Hold, BytesMax: row.Space, Keep: row.Keep})
	a.trail.Store(t)
	return t
}

// readTrail returns the trail; the zero Trail if there is none. Corrupt: the row is damaged.
func readTrail(t *rows.Tx) (status.Trail, error) {
	row, err := rows.GetOrNew[status.Trail](t, trailKey)
	if errs.Is(err, errs.Corrupt) {
		err = &errs.Error{Kind: errs.Corrupt, Op: operation, Subject: trailKey, Detail: "cannot read where records go: set the trail again with 'cairn audit start --bucket BUCKET'", Err: err}
	}
	if err != nil {
		return status.Trail{}, err
	}
	return *row, nil
}

// SetTrail sets the trail. When it returns, all nodes record requests according to t. Errors: InvalidArgument, with
// instructions.
func (a *Audit) SetTrail(ctx context.Context, t status.Trail) error {
	if err := a.check(ctx, &t); err != nil {
		return err
	}
	return a.change(ctx, func(old *status.Trail) error {
		*old = t
		return nil
	})
}

// EndTrail stops recording. Existing records are still delivered to their destination.
func (a *Audit) EndTrail(ctx context.Context) error {
	return a.change(ctx, func(t *status.Trail) error {
		if !t.On {
			return errs.New(errs.NotFound, operation, "", "nothing is recorded: 'cairn audit start --bucket BUCKET' begins it")
		}
		t.On = false
		return nil
	})
}

// operation is the Op of errors.
const operation = "audit"

func (a *Audit) change(ctx context.Context, fn func(*status.Trail) error) error {
	return rows.Change(ctx, a.cfg.Meta, operation, func(t *rows.Tx) error {
		trail, err := readTrail(t)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if err := fn(&trail); err != nil {
			return err
		}
		return t.Put(trailKey, &trail)
	})
}

// check completes a trail and rejects settings that could not work.
func (a *Audit) check(ctx context.Context, t *status.Trail) error {
	bad := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "audit", "", format, args...)
	}
	ways := 0
	for _, way := range []bool{t.Bucket != "", t.Target != "", t.File} {
		if way {
			ways++
		}
	}
	if t.Space == 0 {
		t.Space = SpaceDefault
	}
	if t.Keep == 0 {
		t.Keep = KeepDefault
	}
	switch {
	case ways != 1:
		return bad("specify one destination for the records: a bucket, an event target, or files")
	case t.Prefix != "" && t.Bucket == "":
		return bad("a prefix applies to objects: specify a bucket as well")
	case t.Prefix != "" && (len(t.Prefix) > 200 || strings.ContainsFunc(t.Prefix, func(r rune) bool { return r < ' ' || r == 0x7f || r == 0xfffd })):
		return bad("the prefix has more than 200 bytes, or characters that can't be printed")
	case t.Space < spaceMin:
		return bad("the space for records that can't be delivered is %d bytes: at least %d MiB are needed", t.Space, spaceMin>>20)
	case t.Keep < 0:
		return bad("the space for delivered records is negative")
	}
	t.On = true
	if t.Target != "" {
		to, err := a.cfg.OpenTarget(ctx, t.Target)
		if err != nil {
			return err
		}
		if to == nil {
			return bad("the target %s is of kind log, which only keeps events of buckets: choose another one, or a bucket", t.Target)
		}
		return to.Close()
	}
	if t.Bucket != "" {
		if _, err := a.cfg.Objects.HeadBucket(ctx, a.owner(), t.Bucket); err != nil {
			if errs.Is(err, errs.NoSuchBucket) {
				return bad("there is no bucket %s: create it first", t.Bucket)
			}
			return bad("the root account can't write to the bucket %s: %v", t.Bucket, err)
		}
	}
	return nil
}

// owner returns the root account, which writes and reads its trail.
func (a *Audit) owner() objects.Account {
	return objects.Account{ID: a.cfg.Account, DisplayName: "root", Request: objects.Request{Action: "s3:PutObject", Keys: inside{}}}
}

// inside contains the condition keys of requests that the store itself makes. These requests never use a network that
// others can see.
type inside struct{}

// Condition implements policy.Keys.
func (inside) Condition(name string) []string {
	if name == "aws:securetransport" {
		return []string{"true"}
	}
	return nil
}

// Trail returns the trail that was last acknowledged.
func (a *Audit) Trail(ctx context.Context) (t status.Trail, err error) {
	err = a.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		t, err = readTrail(rows.New(r, operation))
		return err
	})
	return t, err
}

// Here returns the progress of this node.
func (a *Audit) Here() *status.AuditNode {
	j := a.journal.Stats()
	n := &status.AuditNode{Records: j.Records, Dropped: j.Dropped, Waiting: j.Waiting, Kept: j.Kept, Trouble: j.Trouble, Refusing: j.Refusing}
	a.shipping.mu.Lock()
	n.Delivered, n.Refused = a.shipping.delivered, a.shipping.refused
	if last := a.shipping.last; !last.IsZero() {
		n.Last = &last
	}
	if n.Trouble == "" {
		n.Trouble = a.shipping.trouble
	}
	a.shipping.mu.Unlock()
	a.access.mu.Lock()
	n.AccessLines, n.AccessDropped, n.AccessTrouble = a.access.lines, a.access.dropped, a.access.trouble
	a.access.mu.Unlock()
	return n
}
