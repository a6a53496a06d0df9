// Package metaclient is the gateway's access to the metadata plane. It finds the Raft group that
// contains a key, proposes commands and reads there, and hides leader changes from its callers.
//
// A command keeps its ID over all attempts, so one with an unknown outcome is simply repeated: the
// range returns the outcome of the first (design rule 10). A read is linearizable: it sees every
// write that was acknowledged before it began.
package metaclient

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Elsewhere reads from leaders on other nodes. Each Reader that it returns is valid for one call of fn in a Client's
// Read.
type Elsewhere interface {
	// Range returns a reader of a group's range. notLeader is the error of the local read and may name the leader. Reads
	// end with ctx, unbounded ones (Walk, Counters) with long.
	Range(ctx, long context.Context, g topology.GroupID, notLeader error) rangestate.Reader
	// System returns a reader of the system group.
	System(ctx context.Context, notLeader error) sysstate.Reader
}

// Staged contains the chunks that this process has written, and that no command has named yet: chunkio.Plane.
type Staged interface {
	// EnsureDurable gives the chunks their quorum in the newest topology, which it returns, and updates the references.
	EnsureDurable(ctx context.Context, refs []*metapb.ChunkRef) (*topology.Topology, error)
	// HandOver returns those of the chunks that were staged, and their owner. Their writer no longer discards them.
	HandOver(refs []*metapb.ChunkRef) (storage.Owner, []*metapb.ChunkRef)
}

// Config configures a Client. Topology, Now and Rand are required.
type Config struct {
	Elsewhere Elsewhere                 // nil: all leaders are in this process
	Staged    Staged                    // nil: this process writes no chunks
	Lease     Lease                     // nil: the configuration is read at its leader
	Topology  func() *topology.Topology // the newest snapshot; never nil
	Now       func() time.Time
	Rand      io.Reader     // source of IDs; must not fail (crypto/rand.Reader)
	Timeout   time.Duration // of one operation, including all retries; 0 is 15 s
	Day       time.Duration // length of a day for minimum storage times; 0 is 24 hours
	// HistoryDay is the length of a day for the history of buckets; 0 is 24 hours.
	HistoryDay time.Duration
	// WroteEvents is called after each command that wrote events, wherever the leader of its range is. It must return
	// immediately. nil: nothing waits for events.
	WroteEvents func()
	// Queued is like WroteEvents, for commands that gave replication something to send.
	Queued   func()
	RetryMin time.Duration // pause before the first retry, doubled up to 20 times; 0 is 10 ms
	// Time returns the time by which retention expires (multiraft.Host.Time). nil: the time is never known, and no
	// retention expires.
	Time func() topology.Time
	// Informed returns once Topology is recent enough to commit writes that depend on it, or Unavailable if it does not
	// become so. nil: it is always recent enough.
	Informed func(context.Context) error
	// GroupsMS returns the newest time of any group with a replica in this process, in unix ms. nil: unknown.
	GroupsMS func() int64
	// Served is called for each read of a key that a leader in this process serves. It must be cheap, and may be nil.
	Served func(topology.GroupID, topology.Pos)

	// Wake returns when the disks with metadata spin. It precedes the timeout of each command, and may be nil.
	Wake func(context.Context)
}

// Client proposes commands and reads in the metadata groups. It is safe for concurrent use.
type Client struct {
	cfg       Config
	made      time.Time    // on the monotonic clock
	rangeTime atomic.Int64 // newest range time seen, unix ms
	times     sync.Map     // topology.GroupID -> *groupTime
	route     atomic.Pointer[routes]
	learned   learned
	discards  discardQueue
	changes   atomic.Uint64 // number of configuration changes by this client, including those whose outcome is unknown
	groups    groupReader
	rnd       struct {
		sync.Mutex
		buf [4096]byte
		at  int
	}
}

// New returns a Client.
func New(groups Groups, cfg Config) *Client {
	if cfg.Wake == nil {
		cfg.Wake = func(context.Context) {}
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = 15 * time.Second
	}
	if cfg.RetryMin == 0 {
		cfg.RetryMin = 10 * time.Millisecond
	}
	if cfg.Time == nil {
		cfg.Time = func() topology.Time { return topology.Time{} }
	}
	c := &Client{cfg: cfg, made: time.Now()}
	c.groups = &viewer{Groups: groups, views: rangestate.NewViews(), sawTime: c.sawTime}
	c.rnd.at = len(c.rnd.buf)
	return c
}

// Random fills p (at most 64 bytes) with random bytes. It reads them from Rand in larger blocks, because each request
// needs several IDs.
func (c *Client) Random(p []byte) {
	c.rnd.Lock()
	defer c.rnd.Unlock()
	if c.rnd.at+len(p) > len(c.rnd.buf) {
		if _, err := io.ReadFull(c.cfg.Rand, c.rnd.buf[:]); err != nil {
			panic("metaclient: no random numbers: " + err.Error())
		}
		c.rnd.at = 0
	}
	copy(p, c.rnd.buf[c.rnd.at:])
	clear(c.rnd.buf[c.rnd.at : c.rnd.at+len(p)])
	c.rnd.at += len(p)
}

// Random64 returns a random number.
func (c *Client) Random64() uint64 {
	var b [8]byte
	c.Random(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// NewWriteID returns a random write ID.
func (c *Client) NewWriteID() (w storage.WriteID) {
	c.Random(w[:])
	return w
}

// NowMS returns the gateway's best estimate of range time, in unix ms. It becomes the birth time of chunks, which is
// used only to determine their age, never an order.
func (c *Client) NowMS() int64 {
	ms := max(c.cfg.Now().UnixMilli(), c.rangeTime.Load())
	if c.cfg.GroupsMS != nil {
		ms = max(ms, c.cfg.GroupsMS())
	}
	return ms
}

// retry calls try until it returns a final result, ctx ends or the timeout passes. It repeats try only after errors
// that make an identical repetition correct. Once the outcome of an attempt is unknown, only the state machine's
// response to a later attempt can determine it.
func (c *Client) retry(ctx context.Context, try func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.cfg.Timeout,
		errs.New(errs.Unavailable, "metadata", "", "no response from the metadata plane in time; see 'cairn status' for groups without a leader"))
	defer cancel()
	unknown := false
	for pause := c.cfg.RetryMin; ; pause = min(2*pause, 20*c.cfg.RetryMin) {
		err := try(ctx)
		switch errs.KindOf(err) {
		case errs.NotLeader, errs.Unavailable, errs.WrongRange:
		case errs.OutcomeUnknown:
			unknown = true
		case errs.Busy, errs.DriveFull:
			if unknown { // this attempt was not proposed, but an earlier one may be in the log
				return errs.Wrap(errs.OutcomeUnknown, "metadata", "", err)
			}
			return err
		default:
			if unknown && !decided(err) {
				return errs.Wrap(errs.OutcomeUnknown, "metadata", "", err)
			}
			return err
		}
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			if unknown {
				return errs.Wrap(errs.OutcomeUnknown, "metadata", "", err)
			}
			return errs.Wrap(errs.Unavailable, "metadata", "", context.Cause(ctx))
		}
	}
}

// decided reports whether err, or nil, can be a response of the state machine, which also reflects the outcome of
// earlier attempts. The other kinds come from layers in between and say nothing about an earlier attempt. TooLate means
// that no outcome is known.
func decided(err error) bool {
	if err == nil {
		return true
	}
	switch errs.KindOf(err) {
	case errs.Busy, errs.Timeout, errs.Closed, errs.DriveFailed, errs.DriveFull, errs.Corrupt, errs.Foreign, errs.Other, errs.TooLate, errs.Gone:
		return false
	}
	return true
}

// Do proposes cmd in the range that contains (bucket, key) and returns its result. It sets the command's version, and
// its ID and time if they are empty. If the range rejects the command, Do returns an error of the same kind along with
// the result. OutcomeUnknown means that the command may or may not have been applied, or may still be.
//
// If a command with staged chunks fails, they are freed unless it was applied. No other command may name them.
func (c *Client) Do(ctx context.Context, b storage.BucketID, key storage.Key, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	chunks := chunksOf(cmd)
	if cmd.GetRewriteData() == nil { // the proposer of a rewrite has verified every new shard (design rule 12)
		if err := c.admit(ctx, chunks); err != nil {
			return nil, err
		}
	}
	var owner storage.Owner
	var taken []*metapb.ChunkRef
	if len(chunks) > 0 && c.cfg.Staged != nil {
		owner, taken = c.cfg.Staged.HandOver(chunks)
	}
	res, err := c.run(ctx, func() (topology.GroupID, error) { return c.GroupOf(b, key) }, cmd)
	c.cancel(cmd, res, err, owner, taken)
	return res, err
}

// Rewrite proposes the command RewriteData. It returns Conflict if the data was changed or deleted since it was read.
func (c *Client) Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error {
	cmd := &metapb.RangeCommand{Op: &metapb.RangeCommand_RewriteData{RewriteData: op}}
	_, err := c.Do(ctx, storage.BucketID(op.Bucket), storage.Key(op.Key), cmd)
	return err
}

// DoGroup is Do for commands that concern a range rather than a key. It returns Gone if the range was merged into
// another one.
func (c *Client) DoGroup(ctx context.Context, g topology.GroupID, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	return c.run(ctx, func() (topology.GroupID, error) { return g, c.checkNotMerged(g) }, cmd)
}

func (c *Client) run(ctx context.Context, group func() (topology.GroupID, error), cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	c.cfg.Wake(ctx)
	cmd.Version, cmd.DayMs, cmd.SureMs = c.CommandVersion(), encodeDay(c.cfg.Day), c.cfg.Time().UnixMilli()
	cmd.HistoryDayMs = encodeDay(c.cfg.HistoryDay)
	cmd.Site = c.site()
	if len(cmd.Id) == 0 {
		cmd.Id = make([]byte, 16)
		c.Random(cmd.Id)
	}
	is, res := issuedAt(cmd.IssuedMs), &metapb.RangeResult{}
	err := c.retry(ctx, func(ctx context.Context) error {
		return c.follow(group, func(g topology.GroupID) ([]*metapb.SysGroup, error) {
			if err := c.propose(ctx, g, &is, cmd, res); err != nil {
				return nil, err
			}
			return res.Ranges, resultErr(res)
		})
	})
	cmd.IssuedMs = is.kept()
	return res, err
}

// encodeDay returns the length of a day as commands carry it: 0 for the usual 24 hours.
func encodeDay(day time.Duration) int64 {
	if day == 24*time.Hour {
		return 0
	}
	return day.Milliseconds()
}

// saw updates the client's state from a result.
func (c *Client) saw(res *metapb.RangeResult) {
	c.sawTime(res.TimeMs)
	if res.Events && c.cfg.WroteEvents != nil {
		c.cfg.WroteEvents()
	}
	if res.Queued && c.cfg.Queued != nil {
		c.cfg.Queued()
	}
}

func (c *Client) sawTime(ms int64) {
	for {
		old := c.rangeTime.Load()
		if ms <= old || c.rangeTime.CompareAndSwap(old, ms) {
			return
		}
	}
}

// resultErr returns the rejection in a result as an error, or nil.
func resultErr(r *metapb.RangeResult) error {
	if r.Ok {
		return nil
	}
	return errs.New(errs.Kind(r.Kind), "metadata", "", r.Detail)
}

// chunksOf returns the chunks that a command would store in a row. A command that is missing here would lose them.
func chunksOf(cmd *metapb.RangeCommand) []*metapb.ChunkRef {
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_PutObject:
		return op.PutObject.Row.GetData().GetChunks()
	case *metapb.RangeCommand_PutReplica:
		return op.PutReplica.Row.GetData().GetChunks()
	case *metapb.RangeCommand_AmendImport:
		return op.AmendImport.Fill.GetData().GetChunks()
	case *metapb.RangeCommand_PutPart:
		return op.PutPart.Row.GetData().GetChunks()
	case *metapb.RangeCommand_RewriteData:
		return op.RewriteData.Data.GetChunks()
	}
	return nil
}

// admit checks, before the proposal, that the data which the command makes visible is as durable as its class promises
// with the current topology (design rule 16). This check is on the proposer's side because only this side has the
// topology; a state machine sees only its own rows.
func (c *Client) admit(ctx context.Context, chunks []*metapb.ChunkRef) (err error) {
	if len(chunks) == 0 {
		return nil
	}
	if len(chunks) > storage.ObjectChunksMax {
		return errs.Newf(errs.EntityTooLarge, "metadata", "", "%d chunks in one write, at most %d", len(chunks), storage.ObjectChunksMax)
	}
	if c.cfg.Informed != nil {
		if err := c.cfg.Informed(ctx); err != nil {
			return err
		}
	}
	t := c.cfg.Topology()
	if c.cfg.Staged != nil {
		if t, err = c.cfg.Staged.EnsureDurable(ctx, chunks); err != nil {
			return err
		}
	}
	for _, ref := range chunks {
		pg, ok := t.PGs[storage.PGID(ref.Pg)]
		if !ok {
			return errs.Newf(errs.Unavailable, "metadata", "", "placement group %d is not known", ref.Pg)
		}
		if !placement.Durable(t, &pg, ref.Missing) {
			return errs.Newf(errs.Busy, "metadata", "", "placement group %d: too few drives have the data", ref.Pg)
		}
		if pg.Closed && slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return t.Drives[id].State == topology.DriveRemoved }) {
			return errs.Newf(errs.Busy, "metadata", "", "placement group %d ended during the write: drives of it have left", ref.Pg)
		}
	}
	return nil
}

// CommandVersion returns the version of new commands, which is the store's format. State machines use it to decide how
// to execute a command where releases differ. It is never below topology.FormatOldest, even before a conversion is recorded.
func (c *Client) CommandVersion() uint32 {
	return uint32(max(topology.FormatOldest, c.cfg.Topology().Format))
}

// site returns RangeCommand.site.
func (c *Client) site() uint32 { return uint32(storage.SiteOf(c.StoreID())) }

// StoreID returns the ID of the store.
func (c *Client) StoreID() string { return c.cfg.Topology().StoreID }

// Era returns how often the store's metadata was restored or recovered.
func (c *Client) Era() topology.Era { return topology.EraOf(c.cfg.Topology().Version) }

// Recovery returns a number that changes whenever a group may have lost commands in a restore or a recovery, or 0.
func (c *Client) Recovery() int64 { return c.cfg.Topology().KeepMS }

// ClockMS returns the time of this node's clock, in unix ms. Unlike NowMS, it goes back when the clock is corrected.
func (c *Client) ClockMS() int64 { return c.cfg.Now().UnixMilli() }

// Time returns the store's proven time.
func (c *Client) Time() topology.Time { return c.cfg.Time() }

// Keeps reports whether a chunk is kept even if no row names it, because it was born before the metadata was restored
// from a backup.
func (c *Client) Keeps(chunk storage.ChunkID) bool { return chunk.BirthMS() < c.cfg.Topology().KeepMS }

// Sys proposes a command to the system group. If the command already has a version that is newer than the store's
// format, Sys keeps it.
func (c *Client) Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	c.cfg.Wake(ctx)
	cmd.Version = max(cmd.Version, c.CommandVersion())
	if len(cmd.Id) == 0 {
		cmd.Id = make([]byte, 16)
		c.Random(cmd.Id)
	}
	is, res := issuedAt(cmd.IssuedMs), &metapb.SysResult{}
	err := c.retry(ctx, func(ctx context.Context) error {
		err := c.send(ctx, topology.SystemGroup, &is, func(ms int64) ([]byte, error) {
			cmd.IssuedMs = ms
			return cmd.MarshalVT()
		}, res)
		if err != nil {
			return err
		}
		if !res.Ok {
			return errs.New(errs.Kind(res.Kind), "metadata", "", res.Detail)
		}
		return nil
	})
	cmd.IssuedMs = is.kept()
	if err != nil || res.Config != 0 {
		c.changes.Add(1)
	}
	if err == nil {
		err = c.obeyed(ctx, res.Config)
	}
	return res, err
}
