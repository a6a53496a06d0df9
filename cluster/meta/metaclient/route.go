package metaclient

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// The start of a range never changes, and each range checks its own bounds. An outdated table can be wrong in two ways.
// After a split, it returns a range that is before the correct one. That range redirects the client to the child that
// received the key, which may redirect it again. The client remembers these redirections until the topology contains
// them. After a merge, the table returns a range that is frozen or gone. The client then repeats its attempt until the
// topology shows the merge.

// hopsMax is the maximum number of redirections of one attempt.
const hopsMax = 100

// learnedMax is the maximum number of ranges to remember. When it is reached, the client forgets all of them and learns
// them again.
const learnedMax = 4096

// learned contains what ranges have reported about themselves and their children, if the topology does not contain it
// yet.
type learned struct {
	mu     sync.Mutex
	ranges map[topology.GroupID]topology.Group
	count  atomic.Uint64 // of changes
}

// routes contains the ranges in the order of their bounds, for one version of the topology and one state of learned.
type routes struct {
	version, learned uint64
	ranges           []topology.Group
}

func (c *Client) routes() *routes {
	t, n := c.cfg.Topology(), c.learned.count.Load()
	r := c.route.Load()
	if r != nil && r.version == t.Version && r.learned == n {
		return r
	}
	recovered := r != nil && topology.EraOf(r.version) < topology.EraOf(t.Version)
	r = &routes{version: t.Version, learned: n}
	c.learned.mu.Lock()
	if recovered { // that may have undone splits
		clear(c.learned.ranges)
	}
	maps.DeleteFunc(c.learned.ranges, func(id topology.GroupID, g topology.Group) bool {
		known, ok := t.Groups[id]
		return ok && known.Generation >= g.Generation || t.Merged(id)
	})
	for _, g := range c.learned.ranges {
		if known, ok := t.Groups[g.ID]; ok {
			g.Replicas = known.Replicas
		}
		r.ranges = append(r.ranges, g)
	}
	for id, g := range t.Groups {
		if _, newer := c.learned.ranges[id]; id != topology.SystemGroup && !newer {
			r.ranges = append(r.ranges, g)
		}
	}
	c.learned.mu.Unlock()
	c.forgetMerged(t)
	slices.SortFunc(r.ranges, func(a, b topology.Group) int { return a.Bounds.Start.Compare(b.Bounds.Start) })
	c.route.Store(r)
	return r
}

// learn records what a range has reported about itself and its children.
func (c *Client) learn(ranges []*metapb.SysGroup) {
	if len(ranges) == 0 {
		return
	}
	now := c.routes().ranges
	changed := false
	c.learned.mu.Lock()
	defer c.learned.mu.Unlock()
	for _, row := range ranges {
		g := groupOf(row)
		i := slices.IndexFunc(now, func(o topology.Group) bool { return o.ID == g.ID })
		if old, ok := c.learned.ranges[g.ID]; ok && old.Generation >= g.Generation || i >= 0 && now[i].Generation >= g.Generation {
			continue
		}
		if c.checkNotMerged(g.ID) != nil { // a parent does not learn that its child was merged into a third range
			continue
		}
		if i >= 0 {
			g.Bounds.Start = now[i].Bounds.Start // it never changes, and responses do not always contain it
		}
		if c.learned.ranges == nil || len(c.learned.ranges) >= learnedMax {
			c.learned.ranges = map[topology.GroupID]topology.Group{}
		}
		c.learned.ranges[g.ID] = g
		changed = true
	}
	if changed {
		c.learned.count.Add(1)
	}
}

func groupOf(row *metapb.SysGroup) topology.Group {
	pos := func(p *metapb.PosPB) topology.Pos {
		return topology.Pos{Bucket: storage.BucketID(p.GetBucket()), Key: storage.Key(p.GetKey())}
	}
	g := topology.Group{
		ID: topology.GroupID(row.Id), Generation: row.Generation, Bounds: topology.Bounds{Start: pos(row.Start), End: pos(row.End)},
	}
	for _, r := range row.Replicas {
		m := topology.Replica{ID: topology.ReplicaID(r.GetId()), Voter: r.GetVoter()}
		copy(m.Drive[:], r.GetDrive())
		g.Replicas = append(g.Replicas, m)
	}
	return g
}

// Group returns what is known about a range, from the topology or from the range itself if that is newer.
func (c *Client) Group(id topology.GroupID) (topology.Group, bool) {
	for _, g := range c.routes().ranges {
		if g.ID == id {
			return g, true
		}
	}
	return topology.Group{}, false
}

// find returns the range to ask about p: the last one that starts at or before it.
func (r *routes) find(p topology.Pos) (topology.Group, error) {
	i, ok := slices.BinarySearchFunc(r.ranges, p, func(g topology.Group, p topology.Pos) int { return g.Bounds.Start.Compare(p) })
	if !ok {
		i--
	}
	if i < 0 {
		return topology.Group{}, errs.New(errs.Unavailable, "route", "", "no range holds the key; the topology is not known yet")
	}
	return r.ranges[i], nil
}

// AllRanges returns all known ranges in order. It may lack one that was just created by a split, and contain one that
// was just merged into another: see Pass.
func (c *Client) AllRanges() []topology.Group { return c.routes().ranges }

// GroupOf returns the range that contains a key, as far as is known.
func (c *Client) GroupOf(b storage.BucketID, key storage.Key) (topology.GroupID, error) {
	g, err := c.routes().find(topology.Pos{Bucket: b, Key: key})
	return g.ID, err
}

// follow calls try in the range that group returns, and again for each redirection to another range.
func (c *Client) follow(group func() (topology.GroupID, error), try func(topology.GroupID) ([]*metapb.SysGroup, error)) error {
	g, err := group()
	for range hopsMax {
		if err != nil {
			return err
		}
		var ranges []*metapb.SysGroup
		ranges, err = try(g)
		if !errs.Is(err, errs.WrongRange) {
			return err
		}
		c.learn(ranges)
		wrong := err
		was := g
		if g, err = group(); err == nil && g == was {
			return wrong // the response contains nothing new; a later attempt may succeed
		}
	}
	return errs.New(errs.Unavailable, "route", "", "sent on from range to range without end")
}

// ReadFrom calls fn with a reader of the range that contains the position at. fn reads once and returns the range's
// bounds at that time, which ReadFrom then returns. If at is not within these bounds, ReadFrom calls fn again in the
// correct range. The same rules as in Read apply to fn. If the leader is in this process, all calls in fn see the same
// point in time.
func (c *Client) ReadFrom(
	ctx context.Context, at topology.Pos, fn func(rangestate.Reader) (topology.Bounds, error),
) (bounds topology.Bounds, err error) {
	long := ctx
	err = c.retry(ctx, func(ctx context.Context) error {
		return c.follow(
			func() (topology.GroupID, error) { return c.GroupOf(at.Bucket, at.Key) },
			func(g topology.GroupID) ([]*metapb.SysGroup, error) {
				err := c.readRange(ctx, long, g, at, true, func(r rangestate.Reader) (err error) {
					if bounds, err = fn(r); err == nil && !bounds.Contains(at) {
						// Any query for a key reports where the key has moved.
						if _, err = r.VersionBySeq(at.Bucket, at.Key, 0); errs.Is(err, errs.NotFound) {
							err = errs.New(errs.Unavailable, "route", "", "the range's bounds changed while it was read")
						}
					}
					return err
				})
				return rangestate.Elsewhere(err), err
			},
		)
	})
	return bounds, err
}

// EachRange proposes a command on a bucket's row in every range that can contain keys of the bucket, in order. This
// works even while ranges split: each range reports its end at the time it ran the command, and a later split copies
// the row. mk returns the command for the range that contains the key from. each gets the range's result, or its
// rejection, and reports whether to continue.
func (c *Client) EachRange(ctx context.Context, b storage.BucketID, mk func(from []byte) *metapb.RangeCommand, each func(res *metapb.RangeResult, refusal error) (bool, error)) error {
	from := storage.Key("")
	for {
		res, err := c.Do(ctx, b, from, mk([]byte(from)))
		if len(res.GetRanges()) == 0 {
			if err == nil {
				err = errs.New(errs.Corrupt, "metadata", "result", "a range does not report its bounds")
			}
			return err
		}
		end := res.Ranges[0].End
		more, err := each(res, err)
		switch {
		case err != nil || !more || end == nil || end.Bucket != uint64(b):
			return err
		case string(end.Key) <= string(from):
			return errs.New(errs.Corrupt, "metadata", "result", "a range ends before it begins")
		}
		from = storage.Key(end.Key)
	}
}

// Delete runs a bulk delete with one command per range and returns the results in the order of the entries. All
// commands have the same ID. So if a key has moved to another range in the meantime, its entry is repeated there
// without being executed twice. Events in a result reports that the command wrote events, for any of its entries. by is
// the requester that these events name; nil is the store itself.
func (c *Client) Delete(ctx context.Context, by *metapb.Requester, op *metapb.DeleteObjectsOp) ([]*metapb.RangeResult, error) {
	c.cfg.Wake(ctx)
	results := make([]*metapb.RangeResult, len(op.Entries))
	left := make([]int, len(op.Entries))
	for i := range left {
		left[i] = i
	}
	id, issued := make([]byte, 16), make([]issue, len(op.Entries))
	c.Random(id)
	err := c.retry(ctx, func(ctx context.Context) error {
		for range hopsMax {
			known := c.learned.count.Load()
			var err error
			if left, err = c.deleteSome(ctx, id, issued, by, op, left, results); err != nil || len(left) == 0 {
				return err
			}
			if known == c.learned.count.Load() {
				return errs.New(errs.WrongRange, "delete", "", "")
			}
		}
		return errs.New(errs.Unavailable, "route", "", "sent on from range to range without end")
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// deleteSome sends the entries with these indexes to the ranges that are expected to contain them, stores the results
// and returns the indexes to send again.
func (c *Client) deleteSome(ctx context.Context, id []byte, issued []issue, by *metapb.Requester, op *metapb.DeleteObjectsOp, indexes []int, results []*metapb.RangeResult) (left []int, err error) {
	byGroup := map[topology.GroupID][]int{}
	for _, i := range indexes {
		g, err := c.GroupOf(storage.BucketID(op.Bucket), storage.Key(op.Entries[i].Key))
		if err != nil {
			return indexes, err
		}
		byGroup[g] = append(byGroup[g], i)
	}
	var failed error
	for g, mine := range byGroup {
		cmd := &metapb.DeleteObjectsOp{Bucket: op.Bucket, Owner: op.Owner}
		is, res := issue{}, &metapb.RangeResult{}
		for _, i := range mine {
			cmd.Entries = append(cmd.Entries, op.Entries[i])
			is.join(issued[i])
		}
		err := c.propose(ctx, g, &is, &metapb.RangeCommand{
			Version: c.CommandVersion(), Site: c.site(), Id: id, SureMs: c.cfg.Time().UnixMilli(), Requester: by,
			DayMs: encodeDay(c.cfg.Day), HistoryDayMs: encodeDay(c.cfg.HistoryDay), Op: &metapb.RangeCommand_DeleteObjects{DeleteObjects: cmd},
		}, res)
		for _, i := range mine {
			issued[i] = is
		}
		if err == nil && !res.Ok && errs.Kind(res.Kind) != errs.WrongRange {
			err = resultErr(res)
		}
		if err == nil && len(res.Entries) != len(mine) {
			err = errs.Newf(errs.Corrupt, "metadata", "result", "%d results for %d entries", len(res.Entries), len(mine))
		}
		if err != nil {
			if failed == nil || errs.Is(err, errs.OutcomeUnknown) { // if several fail, this error must not be lost
				failed = err
			}
			left = append(left, mine...)
			continue
		}
		c.learn(res.Ranges)
		for n, i := range mine {
			if results[i] = res.Entries[n]; errs.Kind(results[i].Kind) == errs.WrongRange {
				left = append(left, i)
			} else {
				results[i].Events = results[i].Events || res.Events
			}
		}
	}
	return left, failed
}

// Touch records when versions were read, with one command per range. It can be repeated safely.
func (c *Client) Touch(ctx context.Context, entries []*metapb.TouchEntry) error {
	c.cfg.Wake(ctx)
	return c.retry(ctx, func(ctx context.Context) error {
		for range hopsMax {
			known := c.learned.count.Load()
			var err error
			if entries, err = c.touchSome(ctx, entries); err != nil || len(entries) == 0 {
				return err
			}
			if known == c.learned.count.Load() {
				return errs.New(errs.WrongRange, "touch", "", "")
			}
		}
		return errs.New(errs.Unavailable, "route", "", "sent on from range to range without end")
	})
}

// touchSome sends the entries to the ranges that are expected to contain them and returns the entries to send again.
func (c *Client) touchSome(ctx context.Context, entries []*metapb.TouchEntry) (left []*metapb.TouchEntry, failed error) {
	byGroup := map[topology.GroupID][]*metapb.TouchEntry{}
	for _, e := range entries {
		g, err := c.GroupOf(storage.BucketID(e.Bucket), storage.Key(e.Key))
		if err != nil {
			return entries, err
		}
		byGroup[g] = append(byGroup[g], e)
	}
	for g, mine := range byGroup {
		id := make([]byte, 16)
		c.Random(id)
		is, res := issue{}, &metapb.RangeResult{}
		err := c.propose(ctx, g, &is, &metapb.RangeCommand{Version: c.CommandVersion(), Id: id, Op: &metapb.RangeCommand_Touch{Touch: &metapb.TouchOp{Entries: mine}}}, res)
		if err == nil && !res.Ok {
			err = resultErr(res)
		}
		if err == nil && len(res.Entries) != len(mine) {
			err = errs.Newf(errs.Corrupt, "metadata", "result", "%d results for %d entries", len(res.Entries), len(mine))
		}
		if err != nil {
			failed = err
			left = append(left, mine...)
			continue
		}
		c.learn(res.Ranges)
		for i, e := range mine {
			if errs.Kind(res.Entries[i].Kind) == errs.WrongRange {
				left = append(left, e)
			}
		}
	}
	return left, failed
}

// propose makes one attempt to run a command in a range. A rejection is in the result, not in the error.
func (c *Client) propose(ctx context.Context, g topology.GroupID, is *issue, cmd *metapb.RangeCommand, res *metapb.RangeResult) error {
	err := c.send(ctx, g, is, func(ms int64) ([]byte, error) {
		cmd.IssuedMs = ms
		return cmd.MarshalVT()
	}, res)
	if err == nil {
		c.saw(res)
	}
	return err
}
