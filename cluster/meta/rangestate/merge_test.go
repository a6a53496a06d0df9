package rangestate

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

func (f *family) run(g topology.GroupID, op any) *metapb.RangeResult {
	f.t.Helper()
	return f.in(g, f.command(op))
}

func (f *family) must(g topology.GroupID, op any) *metapb.RangeResult {
	f.t.Helper()
	res := f.run(g, op)
	if !res.Ok {
		f.t.Fatalf("%T in %d: %v", op, g, res)
	}
	return res
}

func (f *family) generation(g topology.GroupID) uint64 {
	return got(New(g).MergeState(f.db)).Generation
}

func (f *family) freezeOp(left, right topology.GroupID) *metapb.FreezeOp {
	return &metapb.FreezeOp{Generation: f.generation(right), Into: uint64(left), IntoGeneration: f.generation(left)}
}

func (f *family) plan(left, right topology.GroupID) (*metapb.MergeOp, error) {
	op, err := PlanMerge(f.db, left, topology.Merge{Generation: f.generation(left), Right: right, RightGeneration: f.generation(right)})
	if op != nil {
		op.ConfigIndex = 7
	}
	return op, err
}

func (f *family) merge(left, right topology.GroupID) {
	f.t.Helper()
	f.must(right, f.freezeOp(left, right))
	f.must(left, got(f.plan(left, right)))
	delete(f.machines, right)
}

// sound checks that the ranges' rows agree with each other, and that there are no others.
func (f *family) sound(t *testing.T) {
	t.Helper()
	over := map[CounterOf]*metapb.CounterRow{}
	var owned []topology.KeySpan
	for g := range f.machines {
		if found, _ := examined(t, f.db, over, g); len(found) > 0 {
			t.Errorf("group %d: %v", g, found)
		}
		owned = append(owned, got(spans(f.db, g))...)
	}
	for of, c := range over {
		if c.SizeVT() != 0 {
			t.Errorf("the counters of %v are off by %v", of, c)
		}
	}
	testkit.Must(t, iterate(f.db, nil, nil, func(raw []byte, _ func() ([]byte, error)) (bool, error) {
		if !slices.ContainsFunc(owned, func(s topology.KeySpan) bool { return string(s.Start) <= string(raw) && string(raw) < string(s.End) }) {
			t.Errorf("no range has the row %q", raw)
		}
		return true, nil
	}))
}

func TestMergeTakesRowsOver(t *testing.T) {
	f := newFamily(t)
	f.bucket(2, metapb.Versioning_VERSIONING_NEVER)
	for _, k := range []string{"a", "m", "z"} {
		f.ok(f.put(2, k, 10))
	}
	right := f.split(testGroup, 2, "m")
	last := f.split(right, 2, "t")
	f.ok(f.put(2, "a", 20))
	var old []*metapb.PutObjectOp
	for range 5 { // the right range's sequence gets ahead, and both have garbage under the same one
		old = append(old, f.put(2, "n", 30))
		f.must(right, old[len(old)-1])
	}
	repeat := f.command(f.put(2, "o", 5))
	repeat.Version = CommandVersion
	f.now += 5000
	first := f.in(right, repeat)
	sum, seen, seq, now := f.sum(), got(f.view().Garbage(0, 0, 100)), f.viewOf(right).Seq(), f.now

	f.must(right, f.freezeOp(testGroup, right))
	f.now -= 4000 // the clock of the left range's leader is behind
	f.must(testGroup, got(f.plan(testGroup, right)))
	delete(f.machines, right)
	f.sound(t)

	v := f.view()
	if d := v.Descriptor(); string(d.End.Key) != "t" || d.Absorbed != uint64(right) || v.Seq() < seq || v.TimeMS() != now ||
		!proto.Equal(f.sum(), sum) {
		t.Errorf("%v at %d, %d with %v; before: %d, %d with %v", d, v.Seq(), v.TimeMS(), f.sum(), seq, now, sum)
	}
	if moved := got(
		v.Garbage(seen[0].Seq, seen[0].N, 100),
	); len(moved) != 4 ||
		!proto.Equal(moved[0].Row.Chunks[0], old[0].Row.Data.Chunks[0]) {
		t.Errorf("a collector that continues finds %v", moved)
	}
	if again := f.in(testGroup, repeat); !proto.Equal(again, first) {
		t.Errorf("a repetition gets %v, not %v", again, first)
	}
	if next := f.ok(f.put(2, "o", 5)); next.VersionSeq <= first.VersionSeq {
		t.Errorf("version %d follows %d", next.VersionSeq, first.VersionSeq)
	}
	if g, children := f.route(topology.Pos{Bucket: 2, Key: "z"}), got(f.view().Children()); g != last || len(children) != 1 {
		t.Errorf("the last key is in %d; the children are %v", g, children)
	}
	// The same place can be split again.
	again := f.split(testGroup, 2, "m")
	f.merge(again, last)
	f.merge(testGroup, again)
	f.sound(t)
	if page := got(f.view().ListCurrent(2, "", "", "", 100)); len(page.Rows) != 5 || len(got(f.m.Births(f.db))) != 0 {
		t.Errorf("lists %d keys, and has the children %v", len(page.Rows), got(f.m.Births(f.db)))
	}
}

func TestMergeIsDecidedOnce(t *testing.T) {
	f := newFamily(t)
	f.bucket(1, metapb.Versioning_VERSIONING_NEVER)
	right := f.split(testGroup, 1, "m")
	f.viewOf(right) // cached from here on
	freeze := f.freezeOp(testGroup, right)
	early := f.command(freeze)
	early.Version = uint32(topology.Format2)
	wantRejected(t, "format 2", f.in(right, early), errs.InvalidArgument)
	f.must(right, freeze)
	f.must(right, freeze)
	put := f.command(f.put(1, "n", 10))
	wantRejected(t, "a frozen range writes", f.in(right, put), errs.Unavailable)
	if _, err := f.views.View(f.db, right); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a frozen range is read: %v", err)
	}
	op := got(f.plan(testGroup, right))
	other := proto.CloneOf(op)
	other.ConfigIndex++
	wantRejected(t, "another configuration", f.run(testGroup, other), errs.Conflict)

	// Undone: neither the late merge nor the late freeze has an effect, and the rejected command has left no outcome.
	settle, thaw := &metapb.SettleMergeOp{Generation: op.Generation, Right: op.Right}, &metapb.ThawOp{Into: freeze.Into, IntoGeneration: freeze.IntoGeneration}
	if f.must(testGroup, settle).Merged {
		t.Fatal("merged")
	}
	f.must(right, thaw)
	wantRejected(t, "a late merge", f.run(testGroup, op), errs.Conflict)
	wantRejected(t, "a late freeze", f.run(right, freeze), errs.Conflict)
	if res := f.in(right, put); !res.Ok {
		t.Fatalf("got %v, want the thawed range to accept the write", res)
	}

	// Done: a late thaw of the first attempt does not end the second freeze, and the answer stays over later splits.
	f.must(right, f.freezeOp(testGroup, right))
	f.must(right, thaw)
	op = got(f.plan(testGroup, right))
	f.must(testGroup, op)
	f.must(testGroup, op)
	delete(f.machines, right)
	f.merge(testGroup, f.split(testGroup, 1, "m"))
	if settle.Generation = op.Generation; !f.must(testGroup, settle).Merged {
		t.Error("not merged")
	}
	f.sound(t)
}

// A replica whose drive lacks the frozen rows must stop: it would otherwise serve the keys without their last changes.
func TestMergeWithoutTheFrozenRowsStopsTheReplica(t *testing.T) {
	f := newFamily(t)
	right := f.split(testGroup, 1, "m")
	op := got(f.plan(testGroup, right))
	op.RightGeneration++
	b := f.db.NewIndexedBatch()
	defer b.Close()
	_, err := f.m.Apply(b, []topology.Entry{{Index: f.id(), Term: 1, Config: 7, Data: got(f.command(op).MarshalVT())}})
	if !errs.Is(err, errs.Corrupt) {
		t.Error(err)
	}
}

func (f *family) wantBusy(t *testing.T, what string, left, right topology.GroupID) {
	t.Helper()
	if _, err := f.plan(left, right); !errs.Is(err, errs.Busy) {
		t.Errorf("%s: planning the merge returned %v, want Busy", what, err)
	}
}

// One row stands for both after the merge, so a change of the bucket must have reached both or neither.
func TestMergeNeedsTheSameBucketRowInBothRanges(t *testing.T) {
	f := newFamily(t)
	f.bucket(1, metapb.Versioning_VERSIONING_NEVER)
	right := f.split(testGroup, 1, "m")
	f.must(right, f.put(1, "n", 10))
	f.must(right, f.freezeOp(testGroup, right))
	op := got(f.plan(testGroup, right))
	if !f.must(testGroup, &metapb.FenceBucketOp{Bucket: 1, Generation: f.id()}).Empty {
		t.Fatal("not fenced")
	}
	f.wantBusy(t, "only one range is fenced", testGroup, right)
	wantRejected(t, "merge", f.run(testGroup, op), errs.Busy)
}

func TestMergeWaitsForEvents(t *testing.T) {
	f := newFamily(t)
	f.notified(1, metapb.Versioning_VERSIONING_NEVER, everything())
	right := f.split(testGroup, 1, "m")
	f.must(right, f.put(1, "n", 10))
	log := got(f.viewOf(right).EventState())
	wantRejected(t, "an event is queued", f.run(right, f.freezeOp(testGroup, right)), errs.Busy)
	f.must(right, &metapb.AckEventsOp{Target: "q", From: log.Targets[0].Row.Cursor, To: log.Log.Newest})
	f.wantBusy(t, "an event is kept", testGroup, right)
	f.must(right, &metapb.TrimEventsOp{To: log.Log.Newest})
	f.merge(testGroup, right)
	f.ok(f.put(1, "n", 10))
	if c, events := f.eventCounter(1, "q"), f.events(); c.Delivered != 1 || c.Queued != 1 || events[0].Seq <= log.Log.Newest {
		t.Errorf("%v; event %d follows %d", c, events[0].Seq, log.Log.Newest)
	}
	f.sound(t)
	f.wantBusy(t, "the child waits for its parent", testGroup, f.split(testGroup, 1, "m"))
}

func TestMergeWaitsForReplication(t *testing.T) {
	a, _ := twoSites(t)
	f := a.family
	f.merge(testGroup, f.split(testGroup, 1, "m")) // both have the queue
	f.merge(testGroup, f.split(testGroup, 1, ""))  // it moves away and back
	f.sound(t)
	right := f.split(testGroup, 1, "m")
	f.must(testGroup, f.put(1, "a", 10))
	f.wantBusy(t, "the left range has an entry", testGroup, right)
	f.must(right, f.put(1, "n", 10))
	wantRejected(t, "the right range has an entry", f.run(right, f.freezeOp(testGroup, right)), errs.Busy)
}

func TestMergeIsBounded(t *testing.T) {
	f := newFamily(t)
	right := f.split(testGroup, 1, "m")
	for n := range uint64(RowsMax + 1) {
		testkit.Must(t, f.db.Set(appendGarbage(nil, right, n+1, 0), nil, pebble.NoSync))
	}
	wantRejected(t, "much garbage", f.run(right, f.freezeOp(testGroup, right)), errs.Busy)
}

func TestRestoredRangeIsNotFrozen(t *testing.T) {
	value := got((&metapb.RangeDescriptor{Group: 3, Frozen: &metapb.Frozen{Into: 2}}).MarshalVT())
	out, ok, err := Restored(appendGroup(nil, 3, subDescriptor), value, 1, func(storage.BucketID) bool { return true })
	var d metapb.RangeDescriptor
	if testkit.Must(t, d.UnmarshalVT(out)); err != nil || !ok || d.Group != 3 || d.Frozen != nil {
		t.Errorf("got the descriptor %v (%v, %v), want group 3, not frozen", &d, ok, err)
	}
}
