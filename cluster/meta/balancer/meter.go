package balancer

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// samplesMax is the number of keys that are kept per range and period, for writes and for reads. The share of the load
// on one side of a key then has a standard error of about 2%.
const samplesMax = 512

// Meter counts the requests that this process serves as a leader of ranges. A request costs two atomic additions and a
// random number, unless it is sampled. The zero value is ready to use, and safe for concurrent use.
type Meter struct {
	writes, reads atomic.Uint64                                // since the start
	periods       atomic.Pointer[map[topology.GroupID]*period] // replaced, never changed
}

// period contains the requests to one range in one period.
type period struct {
	writes, reads reservoir

	mu        sync.Mutex
	forwarded map[topology.NodeID]float64 // how many of them came from each other node
}

// reservoir counts requests and keeps a uniform sample of their keys.
type reservoir struct {
	count atomic.Uint64
	size  uint64 // maximum number of keys; 0: it only counts
	mu    sync.Mutex
	keys  []topology.Pos // zero for a request without a key
}

// admit counts a request and reports whether its key belongs in the sample.
func (r *reservoir) admit() bool { return rand.Uint64N(r.count.Add(1)) < r.size }

func (r *reservoir) keep(at topology.Pos) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if uint64(len(r.keys)) < r.size {
		r.keys = append(r.keys, at)
	} else {
		r.keys[rand.IntN(len(r.keys))] = at
	}
}

// appendSamples appends the keys within the bounds. All keys together represent the given load.
func (r *reservoir) appendSamples(to []plan.Sample, within topology.Bounds, load float64) []plan.Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, at := range r.keys {
		if at.Bucket != 0 && within.Contains(at) {
			to = append(to, plan.Sample{At: at, Load: load / float64(len(r.keys))})
		}
	}
	return to
}

func (m *Meter) period(g topology.GroupID) *period {
	if all := m.periods.Load(); all != nil {
		return (*all)[g]
	}
	return nil
}

// Wrote counts a command that the local leader of a group has committed. It does not retain the command.
func (m *Meter) Wrote(g topology.GroupID, command []byte) {
	if g == topology.SystemGroup {
		return
	}
	m.writes.Add(1)
	if p := m.period(g); p != nil && p.writes.admit() {
		p.writes.keep(keyOf(command))
	}
}

// Read counts a read that the local leader of a range has served. at is zero if the read has no key.
func (m *Meter) Read(g topology.GroupID, at topology.Pos) {
	m.reads.Add(1)
	if p := m.period(g); p != nil && p.reads.admit() {
		p.reads.keep(at)
	}
}

// Forwarded records that a request, which Wrote or Read has counted, came from another node.
func (m *Meter) Forwarded(g topology.GroupID, from topology.NodeID) {
	if p := m.period(g); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.forwarded[from]++
	}
}

// Totals returns the number of writes and reads since the start of the process.
func (m *Meter) Totals() (writes, reads uint64) { return m.writes.Load(), m.reads.Load() }

// rotate begins a period for the given ranges, with samples of the given size, and returns the period that has ended.
func (m *Meter) rotate(groups []topology.GroupID, size uint64) map[topology.GroupID]*period {
	next := make(map[topology.GroupID]*period, len(groups))
	for _, g := range groups {
		next[g] = &period{writes: reservoir{size: size}, reads: reservoir{size: size}, forwarded: map[topology.NodeID]float64{}}
	}
	if ended := m.periods.Swap(&next); ended != nil {
		return *ended
	}
	return nil
}

// keyed is an operation on one key.
type keyed interface {
	GetBucket() uint64
	GetKey() []byte
}

// keyOf returns the key of a client's command, or zero. The first key represents a bulk delete.
func keyOf(command []byte) topology.Pos {
	var cmd metapb.RangeCommand
	if cmd.UnmarshalVT(command) != nil {
		return topology.Pos{}
	}
	if op := cmd.GetDeleteObjects(); len(op.GetEntries()) > 0 {
		return topology.Pos{Bucket: storage.BucketID(op.Bucket), Key: storage.Key(op.Entries[0].GetKey())}
	}
	for _, op := range []keyed{
		cmd.GetPutObject(), cmd.GetCreateUpload(), cmd.GetPutPart(), cmd.GetCompleteUpload(), cmd.GetAbortUpload(),
		cmd.GetUpdateVersion(), cmd.GetPutReplica(),
	} {
		if op.GetBucket() != 0 {
			return topology.Pos{Bucket: storage.BucketID(op.GetBucket()), Key: storage.Key(op.GetKey())}
		}
	}
	return topology.Pos{}
}
