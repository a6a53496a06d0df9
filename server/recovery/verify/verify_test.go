package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/storagetest"
)

func countOf(rep *status.Report, what string) int64 {
	for _, c := range rep.Counts {
		if c.What == what {
			return c.N
		}
	}
	return -1
}

func TestClean(t *testing.T) {
	w := newWorld()
	var last status.Progress
	wantClean(t, w.check(t, func(c *Config) { c.Progress = func(p status.Progress) { last = p } })) // an empty store
	w.fill()
	rep := w.check(t, func(c *Config) { c.Progress = func(p status.Progress) { last = p } })
	wantClean(t, rep)
	for what, want := range map[string]int64{
		"objects": 26, "noncurrent versions": 2, "delete markers": 1, "parts": 4, "uploads in progress": 1, "chunks": 29,
		"shards awaiting removal": 3, "young shards": 30, "replicas": 3,
	} {
		if n := countOf(rep, what); n != want {
			t.Errorf("%d %s, want %d", n, what, want)
		}
	}
	if len(w.bad) != 0 || last.Phase != "content" || last.Objects != 28 || last.Bytes == 0 {
		t.Errorf("%v, %+v", w.bad, last)
	}
	if notes := strings.Join(rep.Notes, "\n"); !strings.Contains(notes, "past the end") {
		t.Errorf("%s", notes)
	}
}

// TestGroupNotKnownYet: an object is in a placement group that was created a moment ago, and the verifying node does
// not know the group yet.
func TestGroupNotKnownYet(t *testing.T) {
	w := newWorld()
	w.fill()
	newest := w.Topology()
	behind := *newest
	behind.PGs, behind.NextPG = map[storage.PGID]topology.PG{}, 1
	known := &behind
	wantClean(t, w.check(t, func(c *Config) {
		c.Topology = func() *topology.Topology { return known }
		c.Renew = func(context.Context) error { known = newest; return nil }
	}))
	if known != newest {
		t.Error("it was never asked for")
	}
}

// shard returns a shard of the first chunk of a version or part.
func (w *world) shard(it *rangestate.Item, stripe, index int) (*storagetest.Drive, storage.ShardID) {
	refs := append(it.Object.GetData().GetChunks(), it.Part.GetData().GetChunks()...)
	pg := w.Topology().PGs[storage.PGID(refs[0].Pg)]
	return w.Drives[pg.Drives[index]], storage.ShardID{PG: pg.ID, Chunk: storage.ChunkID(refs[0].Id), Stripe: uint16(stripe), Index: uint8(index)}
}

func rot(s *storagetest.Shard) { s.Corrupt = true }

func heal(s *storagetest.Shard) { s.Corrupt = false }

// pack converts x to an object whose chunk stores fewer bytes than the object has.
func pack(x *rangestate.Item, raw uint64) {
	ref := x.Object.Data.Chunks[0]
	ref.Compression, ref.RawLength, ref.FrameBytes = metapb.Compression_ZSTD_SEEKABLE, raw, 256<<10
	x.Object.Size = raw
}

// TestCompressed: the size of an object is that of its data, and its frames have the size of the stored data.
func TestCompressed(t *testing.T) {
	w := newWorld()
	w.fill()
	pack(w.put("packed", w.coded, 3000, 0), 9000)
	wantClean(t, w.check(t, func(c *Config) { c.Deep = false }))
	for what, plant := range map[string]func(x *rangestate.Item){
		"not shorter":     func(x *rangestate.Item) { pack(x, 3000) },
		"too long":        func(x *rangestate.Item) { pack(x, storage.ChunkBytesMax+1) },
		"not compressed":  func(x *rangestate.Item) { pack(x, 9000); x.Object.Data.Chunks[0].Compression = 0 },
		"another size":    func(x *rangestate.Item) { pack(x, 9000); x.Object.Size = 3000 },
		"another length":  func(x *rangestate.Item) { pack(x, 9000); x.Object.Data.Chunks[0].RawLength++ },
		"only the length": func(x *rangestate.Item) { x.Object.Data.Chunks[0].RawLength = 9000 },
	} {
		w := newWorld()
		plant(w.put("x", w.coded, 3000, 0))
		rep := w.check(t, func(c *Config) { c.Deep = false })
		if len(rep.Problems) == 0 || rep.Problems[0].Kind != KindRow {
			t.Errorf("%s: %v", what, rep.Problems)
		}
	}
}

// TestDefects creates one defect at a time and expects exactly that one in the report.
func TestDefects(t *testing.T) {
	old := -2 * storage.OrphanAge
	for name, c := range map[string]struct {
		plant func(w *world, x *rangestate.Item) // x is an object "x" of three stripes in the coded group
		kinds []string
	}{
		"missing shard": {func(w *world, x *rangestate.Item) { d, id := w.shard(x, 1, 4); d.Drop(id) }, []string{KindMissing}},
		"flipped byte":  {func(w *world, x *rangestate.Item) { d, id := w.shard(x, 2, 0); d.Change(id, rot) }, []string{KindCorrupt}},
		"too few left": {func(w *world, x *rangestate.Item) {
			for i := range 5 {
				d, id := w.shard(x, 1, i)
				d.Drop(id)
			}
		}, []string{KindLost, KindMissing, KindContent}},
		"awaiting repair": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			w.put("x", w.coded, 3000, 0b10)
		}, []string{KindRepairing}},
		"drive being filled": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 1, 1)
			d.Drop(id)
			w.Update(func(t *topology.Topology) { t.PGs[w.coded].DirtySince[1] = 1 })
		}, []string{KindRepairing}},
		"wrong drive and zone": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 0, 0)
			other, _ := w.shard(x, 0, 1)
			s := d.Shards()
			i := slices.IndexFunc(s, func(s storagetest.Shard) bool { return s.Header.ID == id })
			d.Drop(id)
			other.Put(s[i])
		}, []string{KindWrongDrive, KindMissing}},
		"no shard left": {func(w *world, x *rangestate.Item) { w.Remove(t.Context(), x.Object.Data.Chunks) }, []string{KindLost, KindMissing, KindContent}},
		"shard in another group": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 0, 0)
			h, _ := d.Header(t.Context(), id)
			h.ID.PG = w.copied
			d.Put(storagetest.Shard{Header: h, Payload: noise(10)})
		}, []string{KindWrongDrive}},
		"wrong owner": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 0, 0)
			d.Change(id, func(s *storagetest.Shard) { s.Header.Owner.Write[3]++ })
		}, []string{KindOwner}},
		"wrong layout": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 0, 0)
			d.Change(id, func(s *storagetest.Shard) { s.Header.Layout.Length-- })
		}, []string{KindLayout}},
		"orphan": {func(w *world, x *rangestate.Item) {
			w.Write(storage.Owner{Bucket: 1, Key: "x", Write: w.next()}, w.coded, time.Now().Add(old).UnixMilli(), noise(10), 0)
		}, []string{KindUnreferenced}},
		"row lost": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			w.Write(storage.Owner{Bucket: 1, Key: "x", Write: w.next()}, w.coded, time.Now().Add(old).UnixMilli(), noise(10), 0)
		}, []string{KindUnreferenced}},
		"row unreadable": {func(w *world, x *rangestate.Item) {
			w.items = append(w.items, &rangestate.Item{Kind: 'p', Bucket: 1, Key: "x", Err: errors.New("proto: wrong wire type")})
		}, []string{KindMetadata}},
		"size wrong":           {func(w *world, x *rangestate.Item) { x.Object.Size++ }, []string{KindRow}},
		"unknown group":        {func(w *world, x *rangestate.Item) { x.Object.Data.Chunks[0].Pg = 99 }, []string{KindRow, KindContent}},
		"no such code":         {func(w *world, x *rangestate.Item) { x.Object.Data.Chunks[0].K = 0 }, []string{KindRow}},
		"named by garbage too": {func(w *world, x *rangestate.Item) { y := *x; w.items = append(w.items, &y); w.garbage(&y) }, []string{KindTwice}},
		"inline bytes rotten":  {func(w *world, x *rangestate.Item) { w.inline("x", "hello").Object.Data.Inline[0]++ }, []string{KindContent}},
		"content wrong before its checksum": {func(w *world, x *rangestate.Item) {
			for i := range 6 {
				d, id := w.shard(x, 0, i)
				d.Change(id, func(s *storagetest.Shard) { s.Payload = bytes.Repeat([]byte{7}, len(s.Payload)) })
			}
		}, []string{KindContent}},
		"parity wrong": {func(w *world, x *rangestate.Item) {
			d, id := w.shard(x, 1, 5)
			d.Change(id, func(s *storagetest.Shard) { s.Payload = noise(len(s.Payload)) })
		}, []string{KindContent}},
		"part of an upload lost": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			w.items = append(w.items, &rangestate.Item{Kind: 'u', Bucket: 1, Key: "x", Seq: 2000, Upload: &metapb.UploadRow{Seq: 2000, Parts: 1}})
		}, []string{KindRow}},
		"part row lost": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			_, _, parts := w.multipart("x", 3)
			w.drop(parts[1])
		}, []string{KindRow}},
		"manifest lost": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			_, m, _ := w.multipart("x", 3)
			w.drop(m)
		}, []string{KindRow}},
		"version of a manifest lost": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			o, _, _ := w.multipart("x", 3)
			w.drop(o)
		}, []string{KindRow}},
		"part of another size": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			_, m, _ := w.multipart("x", 3)
			m.Manifest.Parts[0].Size++
		}, []string{KindRow}},
		"etag of parts wrong": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			o, _, _ := w.multipart("x", 3)
			o.Object.Etag = strings.Repeat("0", 32) + "-3"
		}, []string{KindRow}},
		"part too many": {func(w *world, x *rangestate.Item) {
			w.drop(x)
			o, m, _ := w.multipart("x", 3)
			m.Manifest.Parts = m.Manifest.Parts[:2]
			o.Object.Size -= 2002
			o.Object.Data.Parts = 2
			o.Object.Etag = ""
		}, []string{KindRow}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			w.fill()
			c.plant(w, w.put("x", w.coded, 3000, 0))
			rep := w.check(t)
			wantOnly(t, rep, "x", c.kinds...)
		})
	}
}

func TestNamesDriveAndHeals(t *testing.T) {
	w := newWorld()
	w.fill()
	x := w.put("x", w.coded, 3000, 0)
	d, id := w.shard(x, 2, 0)
	d.Change(id, rot)
	rep := w.check(t)
	if p := rep.Problems[0]; p.Drive != "/drive-1" || p.Zone != "a" || !strings.Contains(p.Detail, "stripe 2") {
		t.Errorf("%+v", p)
	}
	if !slices.Equal(w.bad, []string{"x 2 0 corrupt"}) {
		t.Errorf("%v", w.bad)
	}
}

func TestReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		plant func(rs []Replica)
		found int64
	}{
		"one differs":         {func(rs []Replica) { rs[1].Hash = []byte("other") }, 1},
		"one is behind":       {func(rs []Replica) { rs[1].Hash, rs[1].Applied = []byte("other"), 5 }, 0},
		"one counts no-ops":   {func(rs []Replica) { rs[1].Applied = 9 }, 0},
		"all count others":    {func(rs []Replica) { rs[1].Applied, rs[2].Applied = 9, 11 }, 0},
		"one cannot be read":  {func(rs []Replica) { rs[1].Err = errors.New("corrupt block") }, 1},
		"two cannot be read":  {func(rs []Replica) { rs[0].Err, rs[1].Err = errors.New("gone"), errors.New("gone") }, 3},
		"all differ":          {func(rs []Replica) { rs[0].Hash, rs[1].Hash = []byte("a"), []byte("b") }, 3},
		"non-voters count no": {func(rs []Replica) { rs[0].Voter = false; rs[1].Err = errors.New("gone") }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			c.plant(w.replicas)
			rep := w.check(t)
			if rep.Found != c.found {
				t.Fatalf("%d problems: %v", rep.Found, rep.Problems)
			}
			for _, p := range rep.Problems {
				if p.Kind != KindReplica {
					t.Errorf("%v", p)
				}
			}
		})
	}
}

// TestReplaceReplicas: a replica that differs is replaced only if the others are intact, because it may have rows that
// they have lost.
func TestReplaceReplicas(t *testing.T) {
	mend := func(c *Config) {
		c.Mend = func(context.Context, storage.Owner, *metapb.ChunkRef, int) error { return nil }
	}
	for name, c := range map[string]struct {
		plant func(w *world)
		want  string
	}{
		"sound": {func(*world) {}, "lead r0,replace r1"},
		"a row damaged": {func(w *world) {
			w.items = append(w.items, &rangestate.Item{Kind: 'c', Bucket: 1, Key: "x", Err: errors.New("damaged")})
		}, "lead r0"},
		"a row missing": {func(w *world) {
			w.over = map[rangestate.CounterOf]*metapb.CounterRow{{Bucket: 1, Class: "STANDARD"}: {Objects: 1, Bytes: 10}}
		}, "lead r0"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			w.fill()
			w.replicas[1].Hash = []byte("other")
			c.plant(w)
			rep := w.check(t, mend)
			if got := strings.Join(w.asked, ","); got != c.want || (rep.Repaired == 1) != (name == "sound") {
				t.Errorf("%s; %v", got, rep.Problems)
			}
			w.asked = nil
			if w.check(t); strings.Join(w.asked, ",") != "lead r0" { // which replica is read changes no data
				t.Errorf("without being asked to: %v", w.asked)
			}
		})
	}
}

// TestLostRows: if counters show that rows are missing, data without a row is reported, however new it is.
func TestLostRows(t *testing.T) {
	w := newWorld()
	w.fill() // with a write in progress
	wantClean(t, w.check(t))
	w.drop(w.put("lost", w.coded, 3000, 0))
	wantClean(t, w.check(t)) // it could belong to a write in progress
	w.over = map[rangestate.CounterOf]*metapb.CounterRow{{Bucket: 1, Class: "STANDARD"}: {Objects: 1, Bytes: 3000}, {Bucket: 2, Class: "STANDARD"}: {}}
	rep := w.check(t)
	wantOnly(t, rep, "", KindRowLost)
	text := fmt.Sprint(rep.Problems)
	if !strings.Contains(text, `photos/"lost"`) || !strings.Contains(text, "of 1 objects, 3000 bytes") || rep.Found != 3 {
		t.Errorf("%s", text)
	}
	w = newWorld()
	w.over = map[rangestate.CounterOf]*metapb.CounterRow{{Bucket: 1, Class: "STANDARD"}: {Objects: -1}}
	rep = w.check(t)
	if rep.Found != 1 || !strings.Contains(rep.Problems[0].Detail, "the counter is wrong") {
		t.Errorf("%v", rep.Problems)
	}
}

// TestRanges: every key belongs to one range, and data of a range that cannot be read is not judged.
func TestRanges(t *testing.T) {
	w := newWorld()
	w.fill()
	pos := func(b storage.BucketID) topology.Pos { return topology.Pos{Bucket: b} }
	w.ranges = []*Range{
		{Group: 2, Bounds: topology.Bounds{End: pos(5)}, Children: map[topology.GroupID]bool{3: true}},
		{Group: 3, Parent: 2, Bounds: topology.Bounds{Start: pos(5), End: pos(7)}},
		{Group: 4, Parent: 3, Bounds: topology.Bounds{Start: pos(7)}},
	}
	w.Update(func(t *topology.Topology) {
		t.Groups = map[topology.GroupID]topology.Group{}
		for _, r := range w.ranges {
			t.Groups[r.Group] = topology.Group{ID: r.Group, Bounds: r.Bounds}
		}
	})
	rep := w.check(t)
	if rep.Found != 1 || !strings.Contains(rep.Problems[0].Detail, "group 3 does not know group 4") {
		t.Errorf("%v", rep.Problems)
	}
	w.ranges[1].Children = map[topology.GroupID]bool{4: true}
	wantClean(t, w.check(t))
	old := time.Now().Add(-2 * storage.OrphanAge).UnixMilli()
	w.Write(storage.Owner{Bucket: 6, Key: "x", Write: w.next()}, w.coded, old, noise(10), 0)
	wantOnly(t, w.check(t), "x", KindUnreferenced)
	w.ranges = slices.Delete(w.ranges, 1, 2)
	rep = w.check(t)
	wantOnly(t, rep, "", KindMetadata)
	for kind, want := range map[errs.Kind]bool{errs.Unavailable: true, errs.NotLeader: true, errs.Corrupt: false} {
		got := w.check(t, func(c *Config) { c.Meta = failingWalk{c.Meta, kind} }).Problems[0]
		if got.Kind != KindMetadata || got.Unchecked != want || !LeavesShardsUnchecked(got) {
			t.Errorf("%v: want unchecked to be %t: %s", kind, want, got)
		}
	}
	if rep.Found != 1 || !strings.Contains(strings.Join(rep.Notes, "\n"), "ranges or rows that could not be read") {
		t.Errorf("%v\n%v", rep.Problems, rep.Notes)
	}
}

type failingWalk struct {
	Meta
	kind errs.Kind
}

func (f failingWalk) Walk(context.Context, topology.Pos, func(*rangestate.Item) error) (*Range, error) {
	return nil, errs.New(f.kind, "test", "", "no rows")
}

// TestNullVersions: a version without a version ID is found through a row that refers to it.
func TestNullVersions(t *testing.T) {
	for _, missing := range []string{"", "row", "version"} {
		w := newWorld()
		row, version := &rangestate.Item{Kind: 'n', Bucket: 1, Key: "x", Seq: 9}, w.inline("x", "old")
		version.Object.Seq, version.Object.NullVersion = 9, true
		w.items = append(w.items, row)
		switch missing {
		case "row":
			w.drop(row)
		case "version":
			w.drop(version)
		}
		rep := w.check(t)
		if missing == "" {
			wantClean(t, rep)
			continue
		}
		wantOnly(t, rep, "x", KindRow)
	}
}

// TestMovedAway: if a shard is intact in its new place, a copy in the old place is no problem. If it is not intact in
// the new place, the copy is a problem.
func TestMovedAway(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		w := newWorld()
		w.fill()
		x := w.put("x", w.copied, 3000, 0)
		d, id := w.shard(x, 0, 1)
		all := d.Shards()
		i := slices.IndexFunc(all, func(s storagetest.Shard) bool { return s.Header.ID == id })
		w.Drive(6).Put(all[i]) // a drive outside the group
		if damaged {
			d.Change(id, rot)
			wantOnly(t, w.check(t), "x", KindCorrupt, KindWrongDrive)
			continue
		}
		rep := w.check(t)
		wantOnly(t, rep, "")
		if notes := strings.Join(rep.Notes, "\n"); !strings.Contains(notes, "1 shards are intact on their new drives") {
			t.Error(notes)
		}
	}
}

// TestDriveDown: a missing drive is one problem, not one for each object.
func TestDriveDown(t *testing.T) {
	w := newWorld()
	w.fill()
	w.SetState(1, topology.DriveDown)
	rep := w.check(t)
	wantOnly(t, rep, "", KindDrive)
	if rep.Found != 1 || !strings.Contains(strings.Join(rep.Notes, "\n"), "were not checked") {
		t.Fatalf("%v\n%v", rep.Problems, rep.Notes)
	}
}

// TestDriveFails: a failed scan is a problem of the drive, and the verification continues.
func TestDriveFails(t *testing.T) {
	w := newWorld()
	w.fill()
	rep := w.check(t, func(c *Config) {
		scan := c.Drives[2].Scan
		c.Drives[2].Scan = func(ctx context.Context, from uint64, fn func(Frame) error) error {
			n := 0
			err := scan(ctx, from, func(f Frame) error {
				if n++; n > 5 {
					return errors.New("input/output error")
				}
				return fn(f)
			})
			return err
		}
	})
	// Its shards can be read individually, so only the drive is reported.
	wantOnly(t, rep, "", KindDrive)
}

// TestDamagedRange: bytes in an extent that are not a frame count as damage, even if all objects are intact.
func TestDamagedRange(t *testing.T) {
	w := newWorld()
	w.fill()
	rep := w.check(t, func(c *Config) {
		scan := c.Drives[2].Scan
		c.Drives[2].Scan = func(ctx context.Context, from uint64, fn func(Frame) error) error {
			if err := fn(Frame{Where: "extent 1 at 4096", Err: errs.New(errs.Corrupt, "", "", "header checksum")}); err != nil {
				return err
			}
			return scan(ctx, from, fn)
		}
	})
	wantOnly(t, rep, "", KindCorrupt)
	if p := rep.Problems[0]; rep.Found != 1 || p.Drive != "/drive-3" || !strings.Contains(p.Detail, "extent 1 at 4096") || !strings.Contains(p.Detail, "header checksum") {
		t.Fatalf("%v", rep.Problems)
	}
}

func TestZoneRule(t *testing.T) {
	w := newWorld()
	w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 4, 2) // two copies in zone a
	wantOnly(t, w.check(t), "", KindZone)
}

// TestChangesMeanwhile: objects are written, deleted, overwritten and repaired between and during the two scans. None
// of this is reported as a problem.
func TestChangesMeanwhile(t *testing.T) {
	seed := seed.Of(t)
	for round := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, round))
		w := newWorld()
		w.fill()
		repaired := w.put("repaired", w.coded, 3000, 0b101)
		n := 0
		change := func() {
			n++
			for range 4 {
				objects := slices.DeleteFunc(slices.Clone(w.items), func(it *rangestate.Item) bool { return len(it.Object.GetData().GetChunks()) == 0 })
				switch it := objects[rnd.IntN(len(objects))]; rnd.IntN(3) {
				case 0: // deleted and collected
					w.drop(it)
					w.Remove(t.Context(), it.Object.Data.Chunks)
				case 1:
					w.put(storage.Key(fmt.Sprint("new", n)), w.coded, 1+rnd.IntN(5000), 0)
				case 2: // deleted, and to be collected
					w.garbage(it)
				}
			}
			if n == 3 && slices.Contains(w.items, repaired) && repaired.Object != nil {
				ref := repaired.Object.Data.Chunks[0]
				if err := w.Rebuild(t.Context(), storage.Owner{Bucket: 1, Key: "repaired", Write: storage.WriteID(repaired.Object.WriteId)}, ref, []int{0, 2}); err != nil {
					t.Fatal(err)
				}
				ref.Missing = 0
			}
		}
		w.walked, w.scanned = change, change
		rep := w.check(t)
		if rep.Found != 0 {
			t.Fatalf("round %d: %v", round, rep.Problems)
		}
	}
}

// TestSorter compares with a map, with and without runs on disk.
func TestSorter(t *testing.T) {
	seed := seed.Of(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for _, memory := range []int{200, 5000, 1 << 20} {
		s := newSorter(t.TempDir(), "x", memory)
		want := map[string]int{}
		for range 2000 {
			k := fmt.Sprint(rnd.IntN(500))
			v := strings.Repeat("v", rnd.IntN(100))
			want[k+"="+v]++
			if err := s.add([]byte(k), []byte(v)); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int{}
		last := ""
		if err := s.each(t.Context(), func(k, v []byte) error {
			if string(k) < last {
				t.Fatalf("%s after %s", k, last)
			}
			last = string(k)
			got[string(k)+"="+string(v)]++
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if !maps.Equal(got, want) || (memory < 1<<20) != (len(s.runs) > 1) {
			t.Fatalf("memory %d: %d of %d records, %d runs", memory, len(got), len(want), len(s.runs))
		}
		if files, err := os.ReadDir(s.dir); err != nil || len(files) != len(s.runs) || len(files) > mergeRunsMax {
			t.Fatalf("memory %d: %d files for %d runs, of which %d were written", memory, len(files), len(s.runs), s.written)
		}
		stop := errors.New("stop")
		if err := s.each(t.Context(), func(k, v []byte) error { return stop }); memory == 1<<20 && err != stop {
			t.Fatal(err)
		}
	}
}

// A stopped node is no reason to replace its drives or replicas.
func TestNodeDown(t *testing.T) {
	w := newWorld()
	w.fill()
	w.SetState(1, topology.DriveDown)
	rep := w.check(t, func(c *Config) {
		top := *c.Topology()
		for _, d := range top.Drives {
			if d.State == topology.DriveDown {
				top.Nodes = map[topology.NodeID]topology.Node{d.Node: {ID: d.Node, State: topology.NodeDown}}
				w.replicas = append(w.replicas, Replica{Group: w.replicas[0].Group, Drive: d.ID, Err: errors.New("unreachable")})
			}
		}
		c.Topology = func() *topology.Topology { return &top }
	})
	if len(rep.Problems) != 2 {
		t.Errorf("want the drive and its replica, got %v", rep.Problems)
	}
	for _, p := range rep.Problems {
		if !strings.HasSuffix(p.Detail, "was not checked. Start the node and verify again") || p.Unchecked != (p.Kind == KindReplica) {
			t.Errorf("want the advice to start the node, got %s", p)
		}
	}
}

// A node that has just stopped is not recorded as down yet. Its replica is neither damaged nor to be replaced.
func TestUnreachableReplicaIsNotDamaged(t *testing.T) {
	for stopped := 1; stopped <= 2; stopped++ {
		w := newWorld()
		for i := range stopped {
			w.replicas[i].Err = errs.New(errs.Unavailable, "rpc", "b1", "connection refused")
		}
		rep := w.check(t)
		if len(rep.Problems) == 0 {
			t.Errorf("%d stopped: the check is clean", stopped)
		}
		for _, p := range rep.Problems {
			if !p.Unchecked || strings.Contains(p.Detail, "replace") {
				t.Errorf("%d stopped: %s", stopped, p)
			}
		}
	}
}

// Drives that were not read, or not to their end, may still have the shards.
func TestUncheckedDrivesLoseNothing(t *testing.T) {
	for _, down := range []bool{true, false} {
		w := newWorld()
		w.fill()
		for n := byte(1); down && n <= 5; n++ {
			w.SetState(n, topology.DriveDown)
		}
		rep := w.check(t, func(c *Config) {
			c.Deep = false
			c.OnLost = func(o storage.Owner, _ *metapb.ChunkRef, why string) { t.Errorf("%s is lost: %s", o.Key, why) }
			for i := range len(c.Drives) - 1 {
				w.Drives[c.Drives[i].ID].Fail = func(string) error { return errors.New("the drive is not open") }
				c.Drives[i].Scan = func(context.Context, uint64, func(Frame) error) error { return errors.New("the drive is not open") }
			}
		})
		if rep.Found == 0 || len(w.bad) > 0 || slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Kind != KindDrive }) {
			t.Errorf("want only drives that were not read, got %v and the bad shards %v", rep.Problems, w.bad)
		}
	}
}
