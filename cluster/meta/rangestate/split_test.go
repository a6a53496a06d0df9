package rangestate

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// family contains a range and the ranges that were split off from it, all in one state store, as on a drive.
type family struct {
	*store
	machines map[topology.GroupID]*Machine
	next     uint64
}

func newFamily(t testing.TB) *family {
	s := newStore(t)
	return &family{store: s, machines: map[topology.GroupID]*Machine{testGroup: s.m}, next: uint64(testGroup) + 1}
}

func (f *family) in(g topology.GroupID, cmd *metapb.RangeCommand) *metapb.RangeResult {
	f.t.Helper()
	data, err := cmd.MarshalVT()
	if err != nil {
		f.t.Fatal(err)
	}
	out := applyEntries(f.t, f.db, f.machines[g],
		[]topology.Entry{{Index: f.id(), Term: 1, TimeMS: f.now, Data: data, Config: 7, Birth: cmd.GetSplit() != nil}})
	res := &metapb.RangeResult{}
	if err := res.UnmarshalVT(out[0]); err != nil {
		f.t.Fatal(err)
	}
	return res
}

func (f *family) viewOf(g topology.GroupID) *View {
	f.t.Helper()
	v, err := f.views.View(f.db, g)
	if err != nil {
		f.t.Fatal(err)
	}
	return v
}

func splitCommand(s *store, op *metapb.SplitOp) *metapb.RangeCommand {
	return &metapb.RangeCommand{Version: 1, Id: s.id16(), IssuedMs: s.now, Op: &metapb.RangeCommand_Split{Split: op}}
}

func (f *family) splitOp(g topology.GroupID, bucket uint64, key string) *metapb.SplitOp {
	op := &metapb.SplitOp{
		Child: f.next, At: &metapb.PosPB{Bucket: bucket, Key: []byte(key)}, ConfigIndex: 7,
		Generation: f.viewOf(g).Descriptor().Generation,
		Replicas:   []*metapb.ChildReplica{{Parent: "a", Child: fmt.Sprint("a", f.next), Voter: true}},
	}
	f.next++
	return op
}

// split splits the range and returns the child's group.
func (f *family) split(g topology.GroupID, bucket uint64, key string) topology.GroupID {
	f.t.Helper()
	op := f.splitOp(g, bucket, key)
	if res := f.in(g, splitCommand(f.store, op)); !res.Ok {
		f.t.Fatalf("split refused: %v", res)
	}
	m := f.machines[g]
	if len(m.Born()) != 1 || m.Born()[0].Child != topology.GroupID(op.Child) {
		f.t.Fatalf("born %v", m.Born())
	}
	f.machines[topology.GroupID(op.Child)] = New(topology.GroupID(op.Child))
	return topology.GroupID(op.Child)
}

// route finds the range of a position like a client that knows only the first range.
func (f *family) route(p topology.Pos) topology.GroupID {
	f.t.Helper()
	g := testGroup
	for range 100 {
		err := f.viewOf(g).Check(p)
		if err == nil {
			return g
		}
		ranges := Elsewhere(err)
		if !errs.Is(err, errs.WrongRange) || len(ranges) != 2 || topology.GroupID(ranges[0].Id) != g {
			f.t.Fatalf("%v says %v, %v", g, err, ranges)
		}
		g = topology.GroupID(ranges[1].Id)
	}
	f.t.Fatal("sent round in circles")
	return 0
}

func TestSplitHandsRowsOver(t *testing.T) {
	f := newFamily(t)
	for b := uint64(1); b <= 3; b++ {
		f.bucket(b, metapb.Versioning_VERSIONING_ENABLED)
	}
	for _, k := range []string{"a", "k", "m", "m\x00", "z"} {
		f.ok(f.put(2, k, 10))
		f.ok(f.put(2, k, 20))
	}
	up := f.ok(&metapb.CreateUploadOp{Bucket: 2, Key: []byte("p"), Row: &metapb.UploadRow{Nonce: 5, WriteId: f.id16(), Owner: "me"}})
	repeat := f.command(f.put(2, "zz", 5))
	first := f.in(testGroup, repeat)
	seq, now := f.view().Seq(), f.view().TimeMS()
	f.now += 1000

	child := f.split(testGroup, 2, "m")
	v := f.viewOf(child)
	if v.Seq() != seq || v.TimeMS() != now+1000 {
		t.Errorf("the child is at %d, %d; the parent was at %d, %d", v.Seq(), v.TimeMS(), seq, now)
	}
	if d := v.Descriptor(); d.Parent != uint64(testGroup) || string(d.Start.Key) != "m" || d.End != nil {
		t.Errorf("the child is %v", d)
	}
	// The divided bucket has a row in both ranges, the next bucket has moved, and the previous one has remained.
	for b, groups := range map[storage.BucketID][]topology.GroupID{1: {testGroup}, 2: {testGroup, child}, 3: {child}} {
		for _, g := range []topology.GroupID{testGroup, child} {
			_, err := f.viewOf(g).Bucket(b)
			want := errs.Kind(errs.WrongRange)
			for _, h := range groups {
				if h == g {
					want = 0
				}
			}
			if want == 0 && err != nil || want != 0 && !errs.Is(err, want) {
				t.Errorf("bucket %d in %d: %v", b, g, err)
			}
		}
	}
	page, err := f.viewOf(testGroup).ListCurrent(2, "", "", "", 100)
	if err != nil || len(page.Rows) != 2 || page.Truncated || page.Bounds.End != (topology.Pos{Bucket: 2, Key: "m"}) {
		t.Errorf("the parent lists %v, %v", page, err)
	}
	page, err = v.ListCurrent(2, "", "", "", 100)
	if err != nil || len(page.Rows) != 4 || page.Rows[0].Key != "m" {
		t.Errorf("the child lists %v, %v", page, err)
	}
	versions, err := v.ListVersions(2, "m", "", "", nil, 100)
	if err != nil || len(versions.Rows) != 4 {
		t.Errorf("the child has versions %v, %v", versions, err)
	}
	if _, err := v.Upload(2, "p", storage.UploadID{Seq: storage.Seq(up.VersionSeq), Nonce: 5}); err != nil {
		t.Errorf("the upload: %v", err)
	}
	// Only the child recognizes the repetition of a command from before the split.
	if res := f.in(child, repeat); res.VersionSeq != first.VersionSeq || !res.Ok {
		t.Errorf("the repeat is answered %v, the first was %v", res, first)
	}
	if res := f.in(testGroup, repeat); errs.Kind(res.Kind) != errs.WrongRange || len(res.Ranges) != 2 || res.Ranges[1].Id != uint64(child) {
		t.Errorf("the parent answers the repeat %v", res)
	}
	// Counters are sums, and earlier garbage remains with the parent.
	if c := f.sum(); c.Objects != 6 || c.Versions != 5 {
		t.Errorf("counters %v", c)
	}
	if res := f.in(child, f.command(f.deleteVersion(2, "zz", storage.VersionID{Seq: storage.Seq(first.VersionSeq), Nonce: first.VersionNonce}))); !res.Ok {
		t.Error(res)
	}
	if c := f.sum(); c.Objects != 5 || c.Versions != 5 {
		t.Errorf("counters %v", c)
	}
	if got := f.route(topology.Pos{Bucket: 2, Key: "lzzz"}); got != testGroup {
		t.Errorf("routed to %d", got)
	}
	if got := f.route(topology.Pos{Bucket: 9}); got != child {
		t.Errorf("routed to %d", got)
	}
}

// sum returns the sums of the counters of bucket 2 over all ranges.
func (f *family) sum() *metapb.CounterRow {
	sum := &metapb.CounterRow{}
	for g := range f.machines {
		cs, err := f.viewOf(g).Counters()
		if err != nil {
			f.t.Fatal(err)
		}
		for _, c := range cs {
			sum.Objects += c.Row.Objects
			sum.Versions += c.Row.Versions
			sum.Bytes += c.Row.Bytes
			sum.Uploads += c.Row.Uploads
		}
	}
	return sum
}

func TestSplitRefusals(t *testing.T) {
	f := newFamily(t)
	f.bucket(2, metapb.Versioning_VERSIONING_NEVER)
	for name, c := range map[string]struct {
		spoil func(*metapb.SplitOp)
		kind  errs.Kind
	}{
		"generation":    {func(op *metapb.SplitOp) { op.Generation++ }, errs.Conflict},
		"configuration": {func(op *metapb.SplitOp) { op.ConfigIndex = 6 }, errs.Conflict},
		"start":         {func(op *metapb.SplitOp) { op.At = &metapb.PosPB{} }, errs.InvalidArgument},
		"no replicas":   {func(op *metapb.SplitOp) { op.Replicas = nil }, errs.InvalidArgument},
		"no voter":      {func(op *metapb.SplitOp) { op.Replicas[0].Voter = false }, errs.InvalidArgument},
		"twice":         {func(op *metapb.SplitOp) { op.Replicas = append(op.Replicas, op.Replicas[0]) }, errs.InvalidArgument},
		"itself":        {func(op *metapb.SplitOp) { op.Child = uint64(testGroup) }, errs.InvalidArgument},
	} {
		op := f.splitOp(testGroup, 2, "m")
		c.spoil(op)
		if res := f.in(testGroup, splitCommand(f.store, op)); res.Ok || errs.Kind(res.Kind) != c.kind {
			t.Errorf("%s: %v", name, res)
		}
		if len(f.m.Born()) != 0 {
			t.Errorf("%s: born %v", name, f.m.Born())
		}
	}
	// A split is rejected in a normal proposal.
	if res := f.do2(splitCommand(f.store, f.splitOp(testGroup, 2, "m"))); errs.Kind(res.Kind) != errs.InvalidRequest {
		t.Error(res)
	}
	op := f.splitOp(testGroup, 2, "m")
	if res := f.in(testGroup, splitCommand(f.store, op)); !res.Ok {
		t.Fatal(res)
	}
	// A repetition, with any command ID, succeeds without effect and causes no second birth.
	if res := f.in(testGroup, splitCommand(f.store, op)); !res.Ok || len(f.m.Born()) != 0 {
		t.Error(res, f.m.Born())
	}
	// There is nothing to split after the range's end.
	if res := f.in(testGroup, splitCommand(f.store, f.splitOp(testGroup, 2, "n"))); errs.Kind(res.Kind) != errs.InvalidArgument {
		t.Error(res)
	}
	births, err := f.m.Births(f.db)
	if err != nil || len(births) != 1 {
		t.Fatal(births, err)
	}
	if c, ok := births[0].Of("a"); !ok || c.Child == "" {
		t.Error(births)
	}
	if _, ok := births[0].Of("b"); ok {
		t.Error("another replica of the parent may give birth")
	}
}

func (f *family) do2(cmd *metapb.RangeCommand) *metapb.RangeResult { return f.store.apply(cmd) }

// A bucket's row reaches every range that can contain its keys, whenever the ranges are split: a client that always
// continues where the last range said that it ends finds all of them.
func TestBucketRowsWhileSplitting(t *testing.T) {
	tier.CI(t)
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		f := newFamily(t)
		splitSome := func() {
			for range rnd.IntN(3) {
				key := fmt.Sprintf("%c%c", 'a'+rnd.IntN(26), 'a'+rnd.IntN(26))
				if g := f.route(topology.Pos{Bucket: 2, Key: storage.Key(key)}); string(f.viewOf(g).Descriptor().GetStart().GetKey()) != key {
					f.split(g, 2, key)
				}
			}
		}
		walk := func(mk func(from []byte) any, each func(*metapb.RangeResult)) {
			at := topology.Pos{Bucket: 2}
			for {
				splitSome()
				g := f.route(at)
				// The client's information about the range of a key may be outdated. In this case it is told so, and never gets a
				// wrong result.
				if res := f.in(testGroup, f.command(mk([]byte(at.Key)))); g != testGroup && errs.Kind(res.Kind) != errs.WrongRange {
					t.Fatalf("seed %d: the first range takes a command for %v: %v", seed, at, res)
				} else if g != testGroup {
					res = f.in(g, f.command(mk([]byte(at.Key))))
					each(res)
					at = endOf(res)
				} else {
					each(res)
					at = endOf(res)
				}
				if at.Bucket != 2 {
					return
				}
			}
		}
		splitSome()
		walk(func(from []byte) any {
			return &metapb.PutBucketOp{From: from, Row: &metapb.BucketRow{Id: 2, Generation: 1}}
		}, func(res *metapb.RangeResult) {
			if !res.Ok {
				t.Fatalf("seed %d: %v", seed, res)
			}
		})
		splitSome()
		for g := range f.machines {
			if _, err := f.viewOf(g).Bucket(2); err != nil {
				t.Fatalf("seed %d: range %d lacks the bucket: %v", seed, g, err)
			}
		}
		walk(func(from []byte) any { return &metapb.FenceBucketOp{From: from, Bucket: 2, Generation: 3} }, func(res *metapb.RangeResult) {
			if !res.Ok || !res.Empty {
				t.Fatalf("seed %d: %v", seed, res)
			}
		})
		splitSome()
		for c := 'a'; c <= 'z'; c++ {
			key := string(c)
			if res := f.in(f.route(topology.Pos{Bucket: 2, Key: storage.Key(key)}), f.command(f.put(2, key, 1))); errs.Kind(
				res.Kind,
			) != errs.BucketBusy {
				t.Fatalf("seed %d: a fenced bucket takes %s: %v", seed, key, res)
			}
		}
		walk(func(from []byte) any { return &metapb.DropBucketOp{From: from, Bucket: 2, Generation: 3} }, func(res *metapb.RangeResult) {
			if !res.Ok {
				t.Fatalf("seed %d: %v", seed, res)
			}
		})
		for g := range f.machines {
			if _, err := f.viewOf(g).Bucket(2); !errs.Is(err, errs.NoSuchBucket) {
				t.Fatalf("seed %d: range %d: %v", seed, g, err)
			}
		}
		// A delayed creation reaches all ranges, including those that were split off in the meantime.
		splitSome()
		walk(func(from []byte) any {
			return &metapb.PutBucketOp{From: from, Row: &metapb.BucketRow{Id: 2, Generation: 1}}
		}, func(res *metapb.RangeResult) {
			if errs.Kind(res.Kind) != errs.NoSuchBucket {
				t.Fatalf("seed %d: a late creation: %v", seed, res)
			}
		})
	}
}

func endOf(res *metapb.RangeResult) topology.Pos {
	end := res.Ranges[0].End
	return topology.Pos{Bucket: storage.BucketID(end.GetBucket()), Key: storage.Key(end.GetKey())}
}

func TestBulkDeleteOverASplit(t *testing.T) {
	f := newFamily(t)
	f.bucket(2, metapb.Versioning_VERSIONING_NEVER)
	for _, k := range []string{"a", "b", "y", "z"} {
		f.ok(f.put(2, k, 1))
	}
	op := &metapb.DeleteObjectsOp{Bucket: 2, Owner: "me"}
	for _, k := range []string{"a", "y", "b", "z"} {
		op.Entries = append(op.Entries, &metapb.DeleteEntry{Key: []byte(k)})
	}
	cmd := f.command(op)
	child := f.split(testGroup, 2, "m")
	res := f.in(testGroup, cmd)
	if !res.Ok || len(res.Entries) != 4 || len(res.Ranges) != 2 {
		t.Fatal(res)
	}
	for i, wrong := range []bool{false, true, false, true} {
		if e := res.Entries[i]; e.Ok == wrong || wrong && errs.Kind(e.Kind) != errs.WrongRange {
			t.Errorf("entry %d: %v", i, e)
		}
	}
	if res := f.in(child, cmd); !res.Entries[1].Ok || !res.Entries[3].Ok || res.Entries[0].Ok {
		t.Error(res)
	}
	for g := range f.machines {
		if page, err := f.viewOf(g).ListCurrent(2, "", "", "", 10); err != nil || len(page.Rows) != 0 {
			t.Errorf("range %d still has %v, %v", g, page.Rows, err)
		}
	}
}

func TestCompareBounds(t *testing.T) {
	a, b := newFamily(t), newFamily(t)
	for _, f := range []*family{a, b} {
		f.bucket(2, metapb.Versioning_VERSIONING_NEVER)
		f.split(testGroup, 2, "m")
	}
	check := &metapb.RangeCommand{Version: 1, Id: []byte("0123456789abcdef"), Op: &metapb.RangeCommand_CheckBounds{CheckBounds: &metapb.CheckBoundsOp{Voters: []string{"a", "b", "c"}}}}
	hash := func(f *family) string {
		if res := f.in(testGroup, check); !res.Ok {
			t.Fatal(res)
		}
		row, err := LastCheck(f.db, testGroup)
		if err != nil || string(row.Check) != string(check.Id) {
			t.Fatal(row, err)
		}
		return string(row.Hash)
	}
	good := hash(a)
	if good != hash(b) {
		t.Fatal("the same history gives different hashes")
	}
	// One replica has wrong bounds.
	d := b.viewOf(testGroup).Descriptor()
	d.End.Key = []byte("n")
	raw, err := d.MarshalVT()
	if err == nil {
		err = b.db.Set(appendGroup(nil, testGroup, subDescriptor), raw, pebble.NoSync)
	}
	if err != nil {
		t.Fatal(err)
	}
	b.machines[testGroup].Reset()
	bad := hash(b)
	if good == bad {
		t.Fatal("other bounds, the same hash")
	}
	found := func(replica, hash string) *metapb.RangeCommand {
		return &metapb.RangeCommand{Version: 1, Id: a.id16(), Op: &metapb.RangeCommand_JudgeBounds{JudgeBounds: &metapb.JudgeBoundsOp{Check: check.Id, Hash: []byte(hash), Replica: replica}}}
	}
	// One result, the same result twice, and one from a replica without a vote have no effect.
	for _, cmd := range []*metapb.RangeCommand{found("a", good), found("a", good), found("x", good), found("b", bad)} {
		for _, f := range []*family{a, b} {
			if res := f.in(testGroup, cmd); !res.Ok {
				t.Fatal(res)
			}
		}
	}
	last := found("c", good)
	if res := a.in(testGroup, last); !res.Ok {
		t.Error(res)
	}
	data, err := last.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	batch := b.db.NewIndexedBatch()
	defer batch.Close()
	if _, err := b.machines[testGroup].Apply(batch, []topology.Entry{{Index: 99, Term: 1, Data: data}}); !errs.Is(err, errs.Corrupt) {
		t.Errorf("a replica with other bounds goes on: %v", err)
	}
}

// The ranges in a reader's WrongRange fit into an error between nodes, even with keys of maximum length.
func TestWrongRangeIsShort(t *testing.T) {
	f := newFamily(t)
	long := func(c byte) string { return string(bytes.Repeat([]byte{c}, storage.KeyBytesMax)) }
	g := f.split(testGroup, 2, long('b'))
	f.split(g, 2, long('x'))
	op := f.splitOp(g, 2, long('n'))
	op.Replicas = nil
	for i := range 7 {
		op.Replicas = append(op.Replicas, &metapb.ChildReplica{
			Parent: string(
				topology.MakeReplicaID(g, uint64(i)),
			),
			Child: string(topology.MakeReplicaID(9, uint64(i))),
			Drive: make([]byte, 16),
			Voter: true,
		})
	}
	if res := f.in(g, splitCommand(f.store, op)); !res.Ok {
		t.Fatal(res)
	}
	err := f.viewOf(g).Check(topology.Pos{Bucket: 2, Key: "o"})
	if len(err.Error()) > 4<<10 {
		t.Errorf("%d bytes", len(err.Error()))
	}
	err = errs.New(errs.WrongRange, "rpc", "", "read: "+err.Error()+": on n3")
	if r := Elsewhere(err); len(r) != 2 || r[1].Id != op.Child || len(r[1].Replicas) != 7 {
		t.Error(r)
	}
}
