//go:build integration

package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
)

// hostCount is how many processes a world has, each with one drive and one replica of every range.
const hostCount = 3

// splitWorld is processes that hold ranges, on a network that can be cut, and what the test knows of them.
type splitWorld struct {
	t    *testing.T
	seed uint64
	slow bool           // all replicas take seconds to open
	ends sync.WaitGroup // Close of killed processes

	mu     sync.Mutex
	rnd    *rand.Rand
	hosts  [hostCount]*process // nil: down
	cut    map[int]bool        // processes that nobody can reach, and that reach nobody
	held   map[held]bool
	where  map[topology.ReplicaID]int
	groups []topology.GroupID
	merged topology.GroupSet // groups that are known to be gone
	ids    uint64
	drives byte
}

// held is a range whose messages to a process wait, as they do while raft pauses after failures.
type held struct {
	group topology.GroupID
	to    int
}

// process is one life of a host.
type process struct {
	w       *splitWorld
	i       int
	fs      *memfs.Mem
	drive   storage.DriveID
	h       *multiraft.Host
	opening map[topology.GroupID]bool // replicas that have begun to open; nil once the drive is open
	setBack error
}

func newSplitWorld(t *testing.T, seed uint64) *splitWorld {
	w := &splitWorld{
		t: t, seed: seed, rnd: rand.New(rand.NewPCG(seed, 0x5eed)), cut: map[int]bool{}, held: map[held]bool{},
		where: map[topology.ReplicaID]int{},
	}
	g := topology.Group{ID: topology.FirstRange}
	var all []*process
	for i := range hostCount {
		p := w.start(i, memfs.New(), w.newDrive())
		all = append(all, p)
		g.Replicas = append(g.Replicas, topology.Replica{ID: w.newReplica(g.ID, i), Drive: p.drive, Voter: true})
	}
	for _, p := range all {
		err := p.h.Birth(g, func(b *pebble.Batch) error {
			return rangestate.Birth(b, &metapb.RangeDescriptor{Group: uint64(g.ID)})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	w.groups = append(w.groups, g.ID)
	all[0].h.Campaign(g.ID)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	res, err := w.command(ctx, g.ID, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: 1}}}})
	if err != nil || !res.Ok {
		t.Fatal(res, err)
	}
	return w
}

func (w *splitWorld) draw(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rnd.IntN(n)
}

func (w *splitWorld) newDrive() storage.DriveID {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drives++
	return storage.DriveID{w.drives}
}

// newReplica is an id for a replica of process i.
func (w *splitWorld) newReplica(g topology.GroupID, i int) topology.ReplicaID {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ids++
	id := topology.MakeReplicaID(g, w.ids)
	w.where[id] = i
	return id
}

// start opens process i on a file system. Each replica takes a while to open, some of them seconds.
func (w *splitWorld) start(i int, fs *memfs.Mem, drive storage.DriveID) *process {
	w.t.Helper()
	p := &process{w: w, i: i, fs: fs, drive: drive, opening: map[topology.GroupID]bool{}}
	cache := pebble.NewCache(1 << 20)
	defer cache.Unref()
	h, err := multiraft.New(multiraft.Config{
		Node: topology.NodeID(fmt.Sprint(i)), Remote: networkEnd{w, p}, Cache: cache,
		NewStateMachine: func(g topology.GroupID) multiraft.StateMachine {
			w.mu.Lock()
			pause := time.Duration(0)
			if p.opening != nil && !p.opening[g] { // later calls may come under a lock
				p.opening[g] = true
				if pause = time.Duration(w.rnd.IntN(30)) * time.Millisecond; w.slow || w.rnd.IntN(4) == 0 {
					pause *= 100
				}
			}
			w.mu.Unlock()
			time.Sleep(pause)
			return rangestate.New(g)
		},
		ProposalsMax: 16, TrailingLogs: 16, SnapshotEntries: 24, LogMemTableBytes: 256 << 10, StateMemTableBytes: 256 << 10,
	})
	if err != nil {
		w.t.Fatal(err)
	}
	p.h = h
	w.mu.Lock()
	w.hosts[i] = p
	w.mu.Unlock()
	if err := errors.Join(fs.MkdirAll("drive", 0o755), syncDir(fs, "/"), syncDir(fs, "drive")); err != nil {
		w.t.Fatal(err)
	}
	err = h.AddDrive(multiraft.Drive{ID: drive, FS: fs, Dir: "drive", SetBack: func(err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		p.setBack = err
	}})
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.opening = nil
	return p
}

func syncDir(fs *memfs.Mem, name string) error {
	d, err := fs.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// kill cuts the power of process i and answers what is on its drive then. Nothing that it says from now on is heard.
func (w *splitWorld) kill(i int) (*memfs.Mem, storage.DriveID) {
	w.mu.Lock()
	p, seed := w.hosts[i], w.rnd.Uint64()
	w.hosts[i] = nil
	w.mu.Unlock()
	fs := p.fs.CrashClone(seed)
	w.ends.Go(func() { _ = p.h.Close() }) // its world has ended; only its goroutines must
	return fs, p.drive
}

// stop ends process i in an orderly way.
func (w *splitWorld) stop(i int) (*memfs.Mem, storage.DriveID) {
	w.mu.Lock()
	p := w.hosts[i]
	w.mu.Unlock()
	if err := p.h.Close(); err != nil {
		w.t.Error(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts[i] = nil
	return p.fs, p.drive
}

func (w *splitWorld) close() {
	for i := range hostCount {
		if w.process(i) != nil {
			w.kill(i)
		}
	}
	w.ends.Wait()
}

func (w *splitWorld) process(i int) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hosts[i]
}

// lives reports whether what a process says is still heard.
func (p *process) lives() bool { return p.w.process(p.i) == p }

func (w *splitWorld) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// ---- the network ----

// networkEnd is the network as a process sees it.
type networkEnd struct {
	w *splitWorld
	p *process
}

var errLost = errs.New(errs.Unavailable, "test", "", "the message got lost")

// to is the process that a message is for, as soon as it can be reached.
func (e networkEnd) to(ctx context.Context, env multiraft.Envelope) (*process, error) {
	for {
		e.w.mu.Lock()
		i, known := e.w.where[env.To]
		to := e.w.hosts[i]
		ok := known && to != nil && to != e.p && e.w.hosts[e.p.i] == e.p && !e.w.cut[i] && !e.w.cut[e.p.i] && !e.w.held[held{env.Group, i}]
		e.w.mu.Unlock()
		if ok {
			return to, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// call has a message handled; of one that one side does not live to see the end of, nothing is heard.
func call[A any](ctx context.Context, e networkEnd, env multiraft.Envelope, fn func(multiraft.Transport) (A, error)) (none A, err error) {
	to, err := e.to(ctx, env)
	if err != nil {
		return none, err
	}
	a, err := fn(to.h.Transport())
	if !to.lives() || !e.p.lives() {
		return none, errLost
	}
	return a, err
}

func (e networkEnd) AppendEntries(
	ctx context.Context, env multiraft.Envelope, req *raft.AppendEntriesRequest,
) (*raft.AppendEntriesResponse, error) {
	for {
		a, err := call(ctx, e, env, func(t multiraft.Transport) (*raft.AppendEntriesResponse, error) {
			return t.AppendEntries(ctx, env, req)
		})
		if err == nil || multiraft.IsHeartbeat(req) || errs.Is(err, errs.Foreign) {
			return a, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (e networkEnd) RequestVote(
	ctx context.Context, env multiraft.Envelope, req *raft.RequestVoteRequest,
) (*raft.RequestVoteResponse, error) {
	return call(ctx, e, env, func(t multiraft.Transport) (*raft.RequestVoteResponse, error) { return t.RequestVote(ctx, env, req) })
}

func (e networkEnd) RequestPreVote(
	ctx context.Context, env multiraft.Envelope, req *raft.RequestPreVoteRequest,
) (*raft.RequestPreVoteResponse, error) {
	return call(ctx, e, env, func(t multiraft.Transport) (*raft.RequestPreVoteResponse, error) {
		return t.RequestPreVote(ctx, env, req)
	})
}

func (e networkEnd) InstallSnapshot(
	ctx context.Context, env multiraft.Envelope, req *raft.InstallSnapshotRequest, data io.Reader,
) (*raft.InstallSnapshotResponse, error) {
	return call(ctx, e, env, func(t multiraft.Transport) (*raft.InstallSnapshotResponse, error) {
		return t.InstallSnapshot(ctx, env, req, data)
	})
}

func (e networkEnd) TimeoutNow(ctx context.Context, env multiraft.Envelope, term uint64) error {
	_, err := call(ctx, e, env, func(t multiraft.Transport) (struct{}, error) { return struct{}{}, t.TimeoutNow(ctx, env, term) })
	return err
}

func (e networkEnd) ConfirmTerm(ctx context.Context, env multiraft.Envelope) (uint64, error) {
	return call(ctx, e, env, func(t multiraft.Transport) (uint64, error) { return t.ConfirmTerm(ctx, env) })
}

func (e networkEnd) ConfirmMerge(ctx context.Context, env multiraft.Envelope, m topology.Merge) error {
	_, err := call(ctx, e, env, func(t multiraft.Transport) (struct{}, error) { return struct{}{}, t.ConfirmMerge(ctx, env, m) })
	return err
}

// ---- who asks ----

// leading calls fn at one process after the other until one answers for a group; fn's other errors, and ctx's end, end
// it.
func (w *splitWorld) leading(ctx context.Context, fn func(h *multiraft.Host) error) error {
	for i := w.draw(hostCount); ; i++ {
		if p := w.process(i % hostCount); p != nil {
			err := fn(p.h)
			if !p.lives() {
				return errLost
			}
			if !errs.Is(err, errs.NotLeader) && !errs.Is(err, errs.Busy) && !errs.Is(err, errs.Closed) {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(3 * time.Millisecond):
		}
	}
}

// command runs a command once.
func (w *splitWorld) command(ctx context.Context, g topology.GroupID, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	w.mu.Lock()
	w.ids++
	cmd.Version, cmd.IssuedMs, cmd.Id = rangestate.CommandVersion, time.Now().UnixMilli(), fmt.Appendf(nil, "%016d", w.ids)
	w.mu.Unlock()
	data, err := cmd.MarshalVT()
	if err != nil {
		return nil, err
	}
	res := &metapb.RangeResult{}
	err = w.leading(ctx, func(h *multiraft.Host) error {
		if w.isMerged(g) {
			return errMerged
		}
		propose := h.Propose
		if cmd.GetSplit() != nil {
			propose = h.Split
		}
		out, err := propose(ctx, g, data)
		if err != nil {
			return err
		}
		return res.UnmarshalVT(out)
	})
	return res, err
}

// at runs a command in the range that has its key.
func (w *splitWorld) at(ctx context.Context, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	for g := topology.FirstRange; ; {
		res, err := w.command(ctx, g, cmd)
		kind := errs.Kind(res.Kind)
		if err != errMerged && (err != nil || kind != errs.WrongRange && kind != errs.Unavailable) {
			return res, err
		}
		g = w.next(res.Ranges)
	}
}

var errMerged = errs.New(errs.Gone, "test", "", "the range was merged")

func (w *splitWorld) isMerged(g topology.GroupID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.merged.Has(g)
}

// next is the range to ask after one has refused: the child that it names, or else any.
func (w *splitWorld) next(named []*metapb.SysGroup) topology.GroupID {
	if len(named) > 1 && !w.isMerged(topology.GroupID(named[1].Id)) {
		return topology.GroupID(named[1].Id)
	}
	time.Sleep(time.Millisecond)
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.groups[w.rnd.IntN(len(w.groups))]
}

// read reads in the range that has a place.
func (w *splitWorld) read(ctx context.Context, key string, fn func(v *rangestate.View) error) error {
	for g := topology.FirstRange; ; {
		err := w.leading(ctx, func(h *multiraft.Host) error {
			if w.isMerged(g) {
				return errMerged
			}
			return h.Read(ctx, g, func(r pebble.Reader) error {
				s := multiraft.Snapshot(r)
				defer s.Close()
				v, err := rangestate.NewViews().View(s, g)
				if err == nil {
					err = v.Check(topology.Pos{Bucket: 1, Key: storage.Key(key)})
				}
				if err == nil {
					err = fn(v)
				}
				return err
			})
		})
		if ctx.Err() != nil || err != errMerged && !errs.Is(err, errs.WrongRange) && !errs.Is(err, errs.Unavailable) {
			return err
		}
		g = w.next(rangestate.Elsewhere(err))
	}
}

// splitBucket is the ranges as a client of package linear sees them. A row holds a value's number alone.
type splitBucket struct{ w *splitWorld }

var _ linear.Store = splitBucket{}

func (b splitBucket) Put(ctx context.Context, key string, body []byte, cond linear.Condition) error {
	op := &metapb.PutObjectOp{Bucket: 1, Key: []byte(key), Conditions: &metapb.Conditions{}, Row: &metapb.ObjectRow{
		WriteId: fmt.Appendf(nil, "%016x", binary.LittleEndian.Uint64(body)), Size: 8, Etag: linear.ETag(body), Owner: "me", Data: &metapb.Data{Inline: body[:8]},
	}}
	if cond.New {
		op.Conditions.IfNoneMatch = []string{"*"}
	}
	if cond.Match != "" {
		op.Conditions.IfMatch = []string{cond.Match}
	}
	res, err := b.w.at(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: op}})
	return b.judge(res, err)
}

// judge is what a result means to a client.
func (b splitBucket) judge(res *metapb.RangeResult, err error) error {
	switch kind := errs.Kind(res.GetKind()); {
	case err != nil || res.Ok:
		return err
	case kind == errs.PreconditionFailed || kind == errs.NoSuchKey:
		return linear.ErrRefused
	default:
		b.w.t.Errorf("a command is refused: %v", res)
		return errors.New(res.Detail)
	}
}

func (b splitBucket) Delete(ctx context.Context, key string) error {
	op := &metapb.DeleteObjectsOp{Bucket: 1, Entries: []*metapb.DeleteEntry{{Key: []byte(key)}}, Owner: "me"}
	res, err := b.w.at(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_DeleteObjects{DeleteObjects: op}})
	return b.judge(res, err)
}

func (b splitBucket) Get(ctx context.Context, key string) (body []byte, err error) {
	err = b.w.read(ctx, key, func(v *rangestate.View) error {
		row, err := v.Object(1, storage.Key(key), nil)
		if err == nil {
			body = linear.Value(binary.LittleEndian.Uint64(row.Data.Inline)).Body()
		}
		return err
	})
	if errs.Is(err, errs.NoSuchKey) {
		return nil, linear.ErrNotFound
	}
	return body, err
}

func (b splitBucket) List(ctx context.Context) (map[string]string, error) {
	etags := map[string]string{}
	for next := ""; ; {
		var page rangestate.Page
		err := b.w.read(ctx, next, func(v *rangestate.View) (err error) {
			page, err = v.ListCurrent(1, "", "", "", 1000)
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, r := range page.Rows {
			if string(r.Key) >= next { // the range may have been merged with the one before
				etags[string(r.Key)] = r.Row.Etag
			}
		}
		if page.Bounds.End == (topology.Pos{}) {
			return etags, nil
		}
		next = string(page.Bounds.End.Key)
	}
}
