package balancer

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// world is a cluster of three nodes in which this one leads every group. It records splits and merges.
type world struct {
	*Balancer
	topology topology.Topology
	splits   []topology.Pos
	merges   int
	refusal  error // of merges
}

func newWorld(threshold float64) *world {
	w := &world{topology: topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}}
	g := topology.Group{ID: topology.FirstRange}
	for i, node := range []topology.NodeID{"a", "b", "c"} {
		id := storage.DriveID{byte(i + 1)}
		w.topology.Drives[id] = topology.Drive{ID: id, Node: node, Zone: topology.Zone(node)}
		g.Replicas = append(g.Replicas, topology.Replica{ID: topology.ReplicaID(node), Drive: id, Voter: true})
	}
	w.topology.Groups = map[topology.GroupID]topology.Group{topology.SystemGroup: {}, g.ID: g}
	peer := func(topology.NodeID) (nodepb.LoadClient, error) {
		return nil, errs.New(errs.Unavailable, "", "", "")
	}
	w.Balancer = New(Config{Self: "a", Meter: &Meter{}, Host: w, Ranges: w, Placer: w, Peer: peer, Threshold: threshold})
	return w
}

func (w *world) Status() (all []multiraft.GroupStatus) {
	for id := range w.topology.Groups {
		all = append(all, multiraft.GroupStatus{Group: id, Local: true, Term: 1})
	}
	return all
}

func (w *world) Split(_ context.Context, id topology.GroupID, at topology.Pos) (topology.GroupID, error) {
	w.splits = append(w.splits, at)
	g := w.topology.Groups[id]
	child := topology.Group{
		ID: topology.FirstRange + topology.GroupID(len(w.splits)), Replicas: g.Replicas, Bounds: topology.Bounds{Start: at, End: g.Bounds.End},
	}
	g.Bounds.End, g.Generation = at, g.Generation+1
	w.topology.Groups[id], w.topology.Groups[child.ID] = g, child
	return child.ID, nil
}

func (w *world) Merge(context.Context, topology.GroupID) error { w.merges++; return w.refusal }
func (w *world) TransferLeader(context.Context, topology.GroupID, topology.ReplicaID) error {
	return nil
}
func (w *world) Fill(topology.GroupID) float64           { return 0 }
func (w *world) BytesMax() int64                         { return 0 }
func (w *world) VoterView(*topology.Topology) *plan.View { return nil }
func (w *world) Topology() *topology.Topology            { return &w.topology }
func (w *world) MayLead(storage.DriveID) bool            { return true }
func (w *world) MoveVoter(topology.GroupID, plan.Swap)   {}

func put(key string) []byte {
	data, _ := (&metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{Bucket: 1, Key: []byte(key)}}}).MarshalVT()
	return data
}

// period sends n writes to the first range and ends the period.
func (w *world) period(n int, key func(i int) string) {
	for i := range n {
		w.cfg.Meter.Wrote(topology.FirstRange, put(key(i)))
	}
	w.after(w.Every())
}

func (w *world) after(d time.Duration) {
	time.Sleep(d)
	_, _, _ = w.Step(context.Background())
}

func uniform(i int) string { return fmt.Sprintf("k%02d", i%90) }

func TestSplitNeedsLastingDivisibleLoad(t *testing.T) {
	clock := 0
	for name, c := range map[string]struct {
		threshold float64
		writes    []int
		key       func(int) string
		splits    int
	}{
		"lasting":         {100, []int{2000, 2000}, uniform, 1},
		"bursts":          {100, []int{2000, 100, 2000, 100}, uniform, 0},
		"off":             {0, []int{2000, 2000}, uniform, 0},
		"one key":         {100, []int{2000, 2000, 2000}, func(int) string { return "k" }, 0},
		"increasing keys": {100, []int{2000, 2000, 2000}, func(int) string { clock++; return fmt.Sprintf("%09d", clock) }, 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(c.threshold)
			w.after(0)
			for _, n := range c.writes {
				w.period(n, c.key)
			}
			// The range keeps the share of one of the three nodes.
			if len(w.splits) != c.splits || slices.ContainsFunc(w.splits, func(at topology.Pos) bool { return at.Key < "k18" || at.Key > "k42" }) {
				t.Errorf("%s: splits at %v", name, w.splits)
			}
			if writes, _ := w.Rates(topology.FirstRange); writes != float64(c.writes[len(c.writes)-1])/5 {
				t.Errorf("%s: %v writes per second", name, writes)
			}
		})
	}
}

func TestSingleProcessSplitsOnlyWithManyCores(t *testing.T) {
	for cores, want := range map[int]int{2: 0, 32: 1} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(50)
			w.cfg.Peer, w.cfg.Cores = nil, cores
			for id, d := range w.topology.Drives {
				d.Node = w.cfg.Self
				w.topology.Drives[id] = d
			}
			w.after(0)
			w.period(2000, uniform)
			w.period(2000, uniform)
			if len(w.splits) != want {
				t.Errorf("%d cores: splits at %v, want %d", cores, w.splits, want)
			}
		})
	}
}

func TestIdleRangesMergeOnlyWhenDue(t *testing.T) {
	for _, byHand := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(100)
			w.after(0)
			want := w.cfg.MergeAfter
			if byHand {
				want = w.cfg.HoldFor
				_, _ = w.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
			} else {
				w.period(2000, uniform)
				w.period(2000, uniform)
			}
			began := time.Now()
			for w.merges == 0 && time.Since(began) < 2*want {
				w.after(want / 50)
			}
			if took := time.Since(began); took < want || took > want+want/10 {
				t.Errorf("split by hand %v: merged after %v, want %v", byHand, took, want)
			}
		})
	}
}

func TestRefusedMergeIsRarelyRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(100)
		w.refusal = errs.New(errs.Busy, "merge", "", "it keeps events")
		w.after(0)
		w.period(2000, uniform)
		w.period(2000, uniform)
		for range time.Hour / w.Every() {
			w.after(w.Every())
		}
		if w.merges < 2 || w.merges > 6 {
			t.Errorf("%d attempts in an hour", w.merges)
		}
	})
}

// BenchmarkMeter is the cost of counting a write, at 10,000 writes per second.
func BenchmarkMeter(b *testing.B) {
	m, command := &Meter{}, put("some/key/of/usual/length")
	for i := 0; b.Loop(); i++ {
		if i%50_000 == 0 {
			m.rotate([]topology.GroupID{topology.FirstRange}, samplesMax)
		}
		m.Wrote(topology.FirstRange, command)
	}
}
