package rangestate

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// examined returns the problems that an Examiner finds in a group. It adds the differences of the counters to over,
// which is shared by all groups.
func examined(
	t *testing.T, r pebble.Reader, over map[CounterOf]*metapb.CounterRow, g topology.GroupID,
) (found map[string]string, x *Examiner) {
	t.Helper()
	found = map[string]string{}
	x = NewExaminer(func(what, why string) { found[what] += why + "; " })
	s, err := spans(r, g)
	if err != nil {
		found["descriptor"] = err.Error()
		return found, x
	}
	for _, span := range s {
		if err := iterate(r, span.Start, span.End, func(raw []byte, value func() ([]byte, error)) (bool, error) {
			v, err := value()
			if it := x.Row(raw, v); it != nil && it.Err != nil {
				found["item "+string(it.Kind)] += it.Err.Error()
			}
			return true, err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := x.End(); err != nil {
		found["end"] = err.Error()
	}
	for of, c := range x.Over {
		if over[of] == nil {
			over[of] = &metapb.CounterRow{}
		}
		AddCounters(over[of], c)
	}
	return found, x
}

// off returns the counters that differ from the sums of the rows.
func off(over map[CounterOf]*metapb.CounterRow) (out []CounterOf) {
	for of, c := range over {
		if c.Objects != 0 || c.Bytes != 0 || c.Versions != 0 || c.Markers != 0 || c.Uploads != 0 || c.UploadBytes != 0 ||
			c.MeasuredBytes != 0 || c.ShardBytes != 0 || c.SmallBytes != 0 || c.LargeBytes != 0 || c.UploadParts != 0 {
			out = append(out, of)
		}
	}
	return out
}

// TestExamine checks that the Examiner finds no problem in states created by commands, and finds one if any row is
// missing or damaged.
func TestExamine(t *testing.T) {
	tier.CI(t)
	traced, tried := map[string]bool{}, map[string]int{}
	for seed := range uint64(3) {
		w := runWorld(t, seed+1000)
		over := map[CounterOf]*metapb.CounterRow{}
		if found, _ := examined(t, w.db, over, testGroup); len(found) > 0 || len(off(over)) > 0 {
			t.Fatalf("seed %d: %v, %v", seed, found, over)
		}
		s, err := spans(w.db, testGroup)
		if err != nil {
			t.Fatal(err)
		}
		for _, span := range s {
			if err := iterate(w.db, span.Start, span.End, func(raw []byte, value func() ([]byte, error)) (bool, error) {
				raw, kind := slices.Clone(raw), string(raw[:1])
				if kind == "G" {
					kind += string(raw[groupHeadLen-1])
				}
				v, err := value()
				if tried[kind]++; tried[kind] > 10 || err != nil {
					return true, err
				}
				b := w.db.NewIndexedBatch()
				defer b.Close()
				if err := b.Delete(raw, nil); err != nil {
					return false, err
				}
				over := map[CounterOf]*metapb.CounterRow{}
				if found, _ := examined(t, b, over, testGroup); len(found) > 0 || len(off(over)) > 0 {
					traced[kind] = true
				}
				if err := b.Set(raw, append([]byte{0xff}, v...), nil); err != nil {
					return false, err
				}
				if found, _ := examined(t, b, map[CounterOf]*metapb.CounterRow{}, testGroup); len(found) == 0 && kind != "Gs" && kind != "n" {
					t.Errorf("a damaged row of the kind %s is not found", kind)
				}
				return true, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, kind := range []string{"c", "v", "u", "z", "Gc", "Gd", "Gl", "Gp", "Gq", "Gt", "Gx"} {
		if !traced[kind] {
			t.Errorf("no missing row of the kind %s is noticed", kind)
		}
	}
}

// TestExamineReplication checks that the Examiner finds a damaged or missing row of a queue, and a damaged tombstone.
func TestExamineReplication(t *testing.T) {
	a, b := twoSites(t)
	to := b.name + "/b"
	a.write("failed")
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Failed: []*metapb.FailedEntry{{Seq: a.entries(testGroup, to, false).Seqs[0], Error: "no"}}})
	res := a.write("deleted")
	a.on("deleted", a.deleteVersion(1, "deleted", storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: res.VersionNonce}))
	// A walk queues a version for a second destination, with an index row.
	walked := []*metapb.VersionPos{{Key: []byte("walked"), Seq: a.write("walked").VersionSeq}}
	c := newSite(t, 3)
	a.configure(nil, b, c)
	to = c.name + "/b"
	a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: to, Running: a.entries(testGroup, to, false).Queue.Walk.Running, Versions: walked})
	wantDamageFound(t, a.db, "h", "Gf", "Gi", "Gr", "Gw")
}

// TestExamineMergedOutboxes checks that the Examiner finds a damaged or missing row about the events of merged ranges.
func TestExamineMergedOutboxes(t *testing.T) {
	f := newFamily(t)
	f.notified(1, metapb.Versioning_VERSIONING_NEVER, everything())
	right := f.split(testGroup, 1, "m")
	f.must(right, f.put(1, "n", 10))
	state := got(f.viewOf(right).EventState())
	f.must(right, &metapb.AckEventsOp{Target: "q", From: state.Targets[0].Row.Cursor, To: state.Log.Newest})
	f.must(right, &metapb.TrimEventsOp{To: state.Log.Newest})
	f.merge(testGroup, right)
	wantDamageFound(t, f.db, "Gn")
}

// wantDamageFound damages and removes each row of some kinds in turn, and checks that the Examiner notices.
func wantDamageFound(t *testing.T, db *pebble.DB, kinds ...string) {
	t.Helper()
	problems := func(r pebble.Reader) int {
		found, _ := examined(t, r, map[CounterOf]*metapb.CounterRow{}, testGroup)
		return len(found)
	}
	if problems(db) > 0 {
		t.Fatal("a problem is reported in a sound range")
	}
	tried := map[string]bool{}
	for _, row := range dump(t, db) {
		key, kind := []byte(row[0]), string(row[0][:1])
		if kind == "G" {
			kind += string(key[groupHeadLen-1])
		}
		if !slices.Contains(kinds, kind) {
			continue
		}
		tried[kind] = true
		batch := db.NewIndexedBatch()
		testkit.Must(t, batch.Set(key, append([]byte{0xff}, row[1]...), nil))
		if problems(batch) == 0 {
			t.Errorf("a damaged row of the kind %s is not found", kind)
		}
		testkit.Must(t, batch.Delete(key, nil))
		if problems(batch) == 0 && kind != "h" { // nothing counts tombstones
			t.Errorf("a missing row of the kind %s is not found", kind)
		}
		testkit.Must(t, batch.Close())
	}
	if len(tried) != len(kinds) {
		t.Errorf("only these kinds were tried: %v", tried)
	}
}

// TestExamineSplitRanges checks that the counters of a split range are correct together with those of its children.
func TestExamineSplitRanges(t *testing.T) {
	f := newFamily(t)
	f.bucket(2, metapb.Versioning_VERSIONING_ENABLED)
	for _, k := range []string{"a", "k", "m", "z"} {
		f.ok(f.put(2, k, 10))
		f.ok(f.put(2, k, 20))
	}
	child := f.split(testGroup, 2, "m")
	f.in(child, f.command(f.put(2, "n", 30)))
	grandchild := f.split(child, 2, "n")
	f.in(grandchild, f.command(f.put(2, "n", 40)))
	over, children := map[CounterOf]*metapb.CounterRow{}, map[topology.GroupID]bool{}
	for _, g := range []topology.GroupID{testGroup, child, grandchild} {
		found, x := examined(t, f.db, over, g)
		if len(found) > 0 {
			t.Errorf("group %d: %v", g, found)
		}
		for c := range x.Children {
			children[c] = true
		}
	}
	if len(off(over)) > 0 || !children[child] || !children[grandchild] {
		t.Errorf("%v, children %v", over, children)
	}
}
