package core

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/server/lifecycle"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/topology"
)

// lifecycleMeta provides the metadata plane to the lifecycle worker.
type lifecycleMeta struct {
	ranges
	c      *Core
	hidden bool // Scan and Version include the versions in history
}

func (m lifecycleMeta) Config(ctx context.Context) (config uint64, err error) {
	if m.c.node != nil { // a number from the leader could be newer than rules that are then read from the copy here
		if mark, leased := m.c.Meta.ConfigMark(); leased {
			return mark, nil
		}
		return 0, nil // the rules are read again with the next lease
	}
	err = m.c.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		st, err := r.Store()
		config = st.GetConfig()
		return err
	})
	return config, err
}

// lifecyclePage is the number of buckets that are read at a time: their rules may be long.
const lifecyclePage = 64

func (m lifecycleMeta) Buckets(ctx context.Context, tiered []storage.BucketID) ([]lifecycle.Bucket, error) {
	out, err := m.withRules(ctx)
	if err != nil {
		return nil, err
	}
	ruled := make(map[storage.BucketID]bool, len(out))
	for _, b := range out {
		ruled[b.ID] = true
	}
	for ids := range slices.Chunk(tiered, lifecyclePage) {
		var rows []*metapb.SysBucket
		err := m.c.Meta.Configuration(ctx, func(r sysstate.Reader) error {
			rows = rows[:0]
			for _, id := range ids {
				if ruled[id] {
					continue
				}
				row, err := r.BucketByID(id)
				if err == nil {
					rows = append(rows, row)
				} else if !errs.Is(err, errs.NoSuchBucket) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if row.State == metapb.BucketState_BUCKET_ACTIVE {
				out = append(out, lifecycleBucket(row))
			}
		}
	}
	return out, nil
}

// tieredWait limits how long the counters of all ranges are read.
const tieredWait = 5 * time.Second

func (m lifecycleMeta) Tiered(ctx context.Context) (ids []storage.BucketID, err error) {
	ctx, cancel := context.WithTimeout(ctx, tieredWait)
	defer cancel()
	var silent error
	versions := map[storage.BucketID]int64{} // only the sum is correct: a range does not count the versions that it got from a split
	for _, g := range m.all() {
		var here []rangestate.Counter
		err := m.meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			here, err = v.Counters()
			return err
		})
		if err != nil {
			silent = err
			continue
		}
		for _, c := range here {
			if c.Class == storage.IntelligentTiering {
				versions[c.Bucket] += c.Row.Objects + c.Row.Versions
			}
		}
	}
	for id, n := range versions {
		if n != 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, silent
}

func lifecycleBucket(b *metapb.SysBucket) lifecycle.Bucket {
	return lifecycle.Bucket{
		ID: storage.BucketID(b.Id), Name: b.Name, Owner: b.Owner, Versioning: b.Versioning, Generation: b.Generation, Rules: b.Lifecycle, Tiering: b.Tiering,
	}
}

// withRules returns the buckets that have rules.
func (m lifecycleMeta) withRules(ctx context.Context) (out []lifecycle.Bucket, err error) {
	for after := storage.BucketID(0); ; {
		var rows []*metapb.SysBucket
		err := m.c.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
			rows, err = r.LifecycleBuckets(after, lifecyclePage)
			return err
		})
		if err != nil || len(rows) == 0 {
			return out, err
		}
		for _, b := range rows {
			out = append(out, lifecycleBucket(b))
		}
		after = storage.BucketID(rows[len(rows)-1].Id)
	}
}

func (m lifecycleMeta) Scan(ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int,
	begin func(timeMS int64), row func(*rangestate.LifecycleRow) bool) (next *rangestate.LifecyclePos, err error) {
	err = m.meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
		here, ok := v.(rangestate.LifecycleReader)
		if !ok {
			return errs.New(errs.WrongRange, "lifecycle.scan", "", "the range is led elsewhere")
		}
		begin(v.TimeMS())
		scan := here.Lifecycle
		if m.hidden {
			scan = here.LifecycleWithHidden
		}
		next, err = scan(b, after, limit, func(r *rangestate.LifecycleRow) (bool, error) { return row(r), nil })
		if errs.Is(err, errs.WrongRange) { // it has no keys of the bucket, and ReadGroup would try again until its timeout
			return nil
		}
		return err
	})
	return next, err
}

func (m lifecycleMeta) Expire(ctx context.Context, g topology.GroupID, op *metapb.ExpireOp) ([]*metapb.RangeResult, error) {
	res, err := m.meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Expire{Expire: op}})
	if err == nil {
		m.c.logExpired(ctx, op, res.GetEntries())
	}
	return res.GetEntries(), err
}

func (m lifecycleMeta) Version(ctx context.Context, b storage.BucketID, key storage.Key, seq storage.Seq) (row *metapb.ObjectRow, err error) {
	err = m.meta.Read(ctx, b, key, func(v rangestate.Reader) (err error) {
		if m.hidden {
			row, err = v.StoredVersion(b, key, seq)
		} else {
			row, err = v.VersionBySeq(b, key, seq)
		}
		return err
	})
	if isGone(err) {
		return nil, nil
	}
	return row, err
}

func (m lifecycleMeta) Parts(ctx context.Context, b storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int) (parts []*metapb.PartRow, err error) {
	err = m.meta.Read(ctx, b, key, func(v rangestate.Reader) (err error) {
		listed, _, err := v.ObjectParts(b, key, row, after, limit) // parts are listed without their data
		parts = parts[:0]
		for _, l := range listed {
			part, err := v.Part(b, key, storage.Seq(row.GetData().GetUploadSeq()), int(l.Number))
			if err != nil {
				return err
			}
			parts = append(parts, part)
		}
		return err
	})
	if isGone(err) || errs.Is(err, errs.InvalidPart) {
		return nil, errs.Wrap(errs.NotFound, "lifecycle.parts", string(key), err)
	}
	return parts, err
}

// isGone reports whether the requested row does not exist any longer.
func isGone(err error) bool {
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchUpload, errs.NoSuchBucket, errs.NotFound:
		return err != nil
	}
	return false
}

// lifecycleIntervalMax is the longest interval at which the lifecycle worker checks whether there is work.
const lifecycleIntervalMax = 5 * time.Second

// lifecycleRulesMax is the maximum number of rules that nodes report to each other one by one, each time that a node is
// asked for its status.
const lifecycleRulesMax = 1000

// makeLifecycle creates the lifecycle worker.
func (c *Core) makeLifecycle(m ranges, pageRows int) (*lifecycle.Worker, worker.Options) {
	day := c.LifecycleDay()
	lc := lifecycle.Config{
		Meta: lifecycleMeta{ranges: m, c: c}, Plane: c.Bodies, Shards: c.Chunks, Pins: c.Pins,
		Topology: c.Controller.Topology, BirthMS: c.Meta.NowMS,
		Day: day, Time: c.Groups.Time, Youngest: c.Groups.Youngest, Rand: c.Meta.Random64, Logger: c.env.Logger, Resting: c.moveWaits,
		Opened:  func(ctx context.Context, h *objects.Held) (rewrite.Plane, error) { return c.Objects.Opened(ctx, h) },
		Confirm: c.Failover.Confirmer().Confirm, MayExpire: c.Failover.MayExpire,
		RoundEvery: min(time.Minute, max(day/10, 100*time.Millisecond)), RulesMax: lifecycleRulesMax, PageRows: pageRows,
		MoveBytes: c.Memory.Transfers / 8, // half of the buffers of background work, which repairs need too
	}
	if c.node != nil {
		lc.MayRead = c.Controller.InSession
	}
	interval := min(lifecycleIntervalMax, max(day/20, 100*time.Millisecond))
	return lifecycle.New(lc), worker.Options{Interval: interval, BackoffMax: 10 * time.Second}
}

// LifecycleDay returns the length of a day for lifecycle rules.
func (c *Core) LifecycleDay() time.Duration {
	if c.cfg.LifecycleDay <= 0 {
		return 24 * time.Hour
	}
	return c.cfg.LifecycleDay
}

// restoreTime returns how long a restore takes in this store: as long as S3 documents, in days of this length, or
// shorter if the configuration limits it.
func (c *Core) restoreTime(class storage.StorageClass, tier string) time.Duration {
	days := float64(objects.RestoreTime(class, tier)) / float64(24*time.Hour)
	took := time.Duration(days * float64(c.LifecycleDay()))
	if c.cfg.RestoreTimeMax > 0 {
		took = min(took, c.cfg.RestoreTimeMax)
	}
	return max(took, time.Millisecond)
}

// Expiry returns when an object expires by the rules of its bucket, and by which rule; ok is false if it does not.
func (c *Core) Expiry(cfg *metapb.LifecycleConfig, o rules.Object) (at time.Time, ruleID string, ok bool) {
	return rules.Expires(cfg, o, c.LifecycleDay())
}

// lifecycleHere returns what the lifecycle worker of this node has done and still has to do.
func (c *Core) lifecycleHere() status.Lifecycle {
	s := c.Lifecycle.Status()
	now := c.Groups.Time().Std()
	out := status.Lifecycle{
		Node: string(c.nodeID()), Day: c.LifecycleDay().String(), Rounds: s.Rounds, Running: s.Running, Rows: s.Rows, Seconds: s.Took.Seconds(),
		Expired: s.Expired, Removed: s.Removed, Aborted: s.Aborted, Transitioned: s.Transitioned, Retiered: s.Retiered, MovedBytes: s.MovedBytes, Error: s.LastErr,
	}
	if !s.Ended.IsZero() {
		ended := s.Ended.UTC()
		out.Ended = &ended
	}
	for _, r := range s.Rules {
		lag := r.Lag(now)
		out.Due += r.Due
		out.LagSeconds = max(out.LagSeconds, lag.Seconds())
		out.Rules = append(out.Rules, status.LifecycleRule{
			Bucket: r.Bucket, Rule: r.Rule, Done: r.Done, Due: r.Due, LagSeconds: lag.Seconds(), Waiting: r.Waiting,
		})
	}
	return out
}

// lifecycleTrouble describes the rules that do not keep up, or returns "". It omits errors, which may name objects.
func lifecycleTrouble(all []lifecycle.RuleStatus) string {
	var due int64
	var oldest time.Time
	advice := "Objects become due faster than cairn moves them. If 'cairn lifecycle status' shows that their number keeps growing, " +
		"upload them directly to the colder class, or add drives or nodes"
	for _, r := range all {
		if !r.Late {
			continue
		}
		if due += r.Due; oldest.IsZero() || r.Oldest.Before(oldest) {
			oldest = r.Oldest
		}
		if r.Waiting != "" {
			advice = "'cairn lifecycle status' shows the rules, and why they wait"
		}
	}
	if due == 0 {
		return ""
	}
	return fmt.Sprintf("Actions have been due since %s UTC (%d in all). %s", oldest.Format("2006-01-02 15:04"), due, advice)
}

// LifecycleStatus returns what the lifecycle workers of all nodes report, sorted by the nodes' names. For a node that
// does not respond, it returns the reason.
func (c *Core) LifecycleStatus(ctx context.Context) []status.Lifecycle {
	var out []status.Lifecycle
	for id, l := range c.looks(ctx, c.Controller.Topology()) {
		switch {
		case l.Lifecycle != nil:
			out = append(out, *l.Lifecycle)
		case l.Lost != "":
			out = append(out, status.Lifecycle{Node: string(id), Error: "no answer: " + l.Lost})
		default:
			out = append(out, status.Lifecycle{Node: string(id), Error: "it does not report on lifecycle rules: it may run an older version"})
		}
	}
	status.SortLifecycle(out)
	return out
}

// accessFlusher is the worker that records which versions in INTELLIGENT_TIERING were read on this node.
type accessFlusher struct{ c *Core }

func (accessFlusher) Name() string { return "accesses" }

func (f accessFlusher) Step(ctx context.Context) (int64, bool, error) {
	n, more, err := f.c.Objects.FlushAccesses(ctx)
	return int64(n), more, err
}

// accessEvery returns how often accesses are recorded.
func (c *Core) accessEvery() time.Duration {
	return min(time.Minute, max(c.LifecycleDay()/20, 100*time.Millisecond))
}

// accessesWait limits the time for recording the last accesses when the process ends.
const accessesWait = 2 * time.Second

// flushAccesses records the accesses since the last step of the worker.
func (c *Core) flushAccesses() {
	ctx, cancel := context.WithTimeout(context.Background(), accessesWait)
	defer cancel()
	for more, err := true, error(nil); more && err == nil; {
		_, more, err = c.Objects.FlushAccesses(ctx)
	}
}
