package rangestate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// importWorld is a bucket that is imported while clients write to both stores. Every write has its own date.
type importWorld struct {
	*mSite
	rnd       *rand.Rand
	versioned bool

	old     map[string][]*metapb.ObjectRow // the old store, newest first
	sent    []*metapb.RangeCommand         // may arrive at any time, and more than once
	want    map[string][]int64             // dates of the versions that must exist in the end, oldest first
	deleted map[int64]bool                 // dates of the versions that clients have deleted by their ID
	written map[string]int64               // when a client last wrote or deleted the key here
	stays   map[int64]bool                 // dates of the versions that have had data here
}

func newImportWorld(t *testing.T, seed uint64, v metapb.Versioning) *importWorld {
	w := &importWorld{
		mSite: newSite(t, 1), rnd: rand.New(rand.NewPCG(seed, 0)), versioned: v == metapb.Versioning_VERSIONING_ENABLED,
		old: map[string][]*metapb.ObjectRow{}, want: map[string][]int64{}, deleted: map[int64]bool{}, written: map[string]int64{}, stays: map[int64]bool{},
	}
	w.must("", &metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: w.id(), Versioning: v, Import: &metapb.BucketImport{}}})
	return w
}

func (w *importWorld) must(key string, op any) {
	w.t.Helper()
	if res := w.on(key, op); !res.Ok {
		w.t.Fatalf("%v: got %v, want success", op, res)
	}
}

// wrote records a write of a key in either store.
func (w *importWorld) wrote(key string) {
	if !w.versioned {
		w.want[key] = nil
	}
	w.want[key] = append(w.want[key], w.now)
}

func (w *importWorld) writeOld(key string) {
	row := &metapb.ObjectRow{ModifiedMs: w.now, Size: 10, Etag: fmt.Sprint("old", w.id()), Owner: "me", Origin: &metapb.Origin{Remote: true}}
	if row.NullVersion = !w.versioned; row.NullVersion {
		w.old[key] = nil
	} else if row.Origin.VersionId = fmt.Sprint("id-", w.id()); w.rnd.IntN(4) == 0 {
		row.DeleteMarker, row.Size, row.Etag, row.Origin.Remote = true, 0, "", false
	}
	w.old[key] = slices.Insert(w.old[key], 0, row)
	w.wrote(key)
}

// listing returns an Import of some consecutive versions of a key.
func (w *importWorld) listing(key string, rows []*metapb.ObjectRow) *metapb.ImportOp {
	k := &metapb.ImportKey{Key: []byte(key)}
	for _, row := range rows {
		row = proto.CloneOf(row)
		if row.Nonce = w.id(); !row.DeleteMarker {
			row.WriteId = w.id16()
		}
		k.Entries = append(k.Entries, &metapb.ImportEntry{Row: row, AtMs: row.ModifiedMs, Writer: metapb.ImportEntry_CLIENT})
	}
	return &metapb.ImportOp{Bucket: 1, ListedMs: w.now, Keys: []*metapb.ImportKey{k}}
}

func (w *importWorld) amendment(r *metapb.KeyedRow) *metapb.AmendImportOp {
	op := &metapb.AmendImportOp{Bucket: 1, Key: r.Key, VersionSeq: r.Row.Seq, WriteId: r.Row.WriteId}
	switch w.rnd.IntN(4) {
	case 0:
		op.Forget = true
	case 1:
		op.Describe = &metapb.Attributes{ContentType: "a/b"}
	default:
		op.Fill = &metapb.ObjectRow{WriteId: w.id16()}
		op.Fill.Data, op.Fill.Size = w.data(10)
	}
	return op
}

func (w *importWorld) send(op any) {
	cmd := w.command(op)
	cmd.Version, cmd.Site, cmd.SureMs = 3, w.number, w.now
	w.sent = append(w.sent, cmd)
}

// deliver applies a command that was sent, usually a recent one.
func (w *importWorld) deliver() {
	n := len(w.sent)
	if w.rnd.IntN(3) > 0 {
		n = min(n, 3)
	}
	cmd := w.sent[len(w.sent)-1-w.rnd.IntN(n)]
	key := cmd.GetAmendImport().GetKey()
	if op := cmd.GetImport(); op != nil {
		key = op.Keys[0].Key
	}
	if res := w.in(w.route(topology.Pos{Bucket: 1, Key: storage.Key(key)}), cmd); !res.Ok && cmd.GetImport() != nil {
		w.t.Fatalf("%v: got %v, want a command of the import to succeed", cmd, res)
	}
}

func (w *importWorld) step() {
	w.now += 1 + w.rnd.Int64N(20)
	key, rows := fmt.Sprint("k", w.rnd.IntN(5)), w.rows()
	switch n := w.rnd.IntN(20); {
	case n < 3:
		w.writeOld(key)
	case n < 6 && len(w.old[key]) > 0:
		from := w.rnd.IntN(len(w.old[key]))
		w.send(w.listing(key, w.old[key][from:from+1+w.rnd.IntN(len(w.old[key])-from)]))
	case n < 9 && len(rows) > 0:
		w.send(w.amendment(rows[w.rnd.IntN(len(rows))]))
	case n < 17 && len(w.sent) > 0:
		w.deliver()
	case n == 17:
		w.must(key, w.put(1, key, 7))
		w.wrote(key)
		w.written[key] = w.now
	case n == 18 && !w.versioned:
		w.must(key, w.delete(1, key))
		w.want[key], w.written[key] = nil, w.now
	case n == 18 && len(rows) > 0:
		r := rows[w.rnd.IntN(len(rows))]
		op := w.deleteVersion(1, string(r.Key), idOfRow(r.Row))
		if id := IDOf(r.Row).Foreign; id != "" {
			op.Entries[0].VersionSeq, op.Entries[0].VersionNonce, op.Entries[0].ForeignId = 0, 0, id
		}
		w.must(string(r.Key), op)
		w.deleted[r.Row.ModifiedMs] = true
	case n == 19 && w.rnd.IntN(4) == 0:
		if g := w.route(topology.Pos{Bucket: 1, Key: storage.Key(key)}); string(w.viewOf(g).Descriptor().GetStart().GetKey()) != key {
			w.split(g, 1, key)
		}
	}
}

// check checks what must hold after every command, and returns the dates of each key's versions, oldest first.
func (w *importWorld) check() map[string][]int64 {
	dates, withData := map[string][]int64{}, map[int64]bool{}
	for _, r := range w.rows() {
		key, ms := string(r.Key), r.Row.ModifiedMs
		newest := len(dates[key]) == 0
		switch {
		case w.deleted[ms], !w.versioned && ms < w.written[key]:
			w.t.Fatalf("%v has returned", r)
		case !newest && ms >= dates[key][0], newest != (r.Row.NoncurrentMs == 0):
			w.t.Fatalf("%v is out of order, or there twice", r)
		case !Remote(r.Row) && !r.Row.DeleteMarker:
			withData[ms], w.stays[ms] = true, true
		}
		dates[key] = slices.Insert(dates[key], 0, ms)
	}
	for _, want := range w.want {
		for _, ms := range want {
			if w.stays[ms] && !w.deleted[ms] && !withData[ms] {
				w.t.Fatalf("the version of %d has lost its data", ms)
			}
		}
	}
	return dates
}

// listLast imports all versions of a key. Only markers that would hide a client's write may be left out, with a report.
func (w *importWorld) listLast(key string) {
	w.must(key, w.listing(key, w.old[key])) // adds the newer objects, below which a marker hides nothing
	for i, res := range w.on(key, w.listing(key, w.old[key])).Entries[0].Entries {
		if row := w.old[key][i]; !res.Ok {
			if !row.DeleteMarker || errs.Kind(res.Kind) != errs.Conflict || w.written[key] == 0 {
				w.t.Errorf("%v: got %v, want it imported", row, res)
			}
			w.deleted[row.ModifiedMs] = true
		}
	}
}

// TestImportConvergesDespiteReorderedCommands mixes repeated, reordered and stale commands of an import with writes of
// clients and with splits. After a last listing, the bucket must have the writes of both stores in their order.
func TestImportConvergesDespiteReorderedCommands(t *testing.T) {
	tier.CI(t)
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newImportWorld(t, seed, []metapb.Versioning{metapb.Versioning_VERSIONING_NEVER, metapb.Versioning_VERSIONING_ENABLED}[seed%2])
			for range 400 {
				w.step()
				w.check()
			}
			for _, key := range sortedKeys(w.old) {
				w.listLast(key)
			}
			got := w.check()
			for key, want := range w.want {
				if want = slices.DeleteFunc(want, func(ms int64) bool { return w.deleted[ms] }); !slices.Equal(got[key], want) {
					t.Errorf("%s has %v, want %v", key, got[key], want)
				}
			}
			over := map[CounterOf]*metapb.CounterRow{}
			for _, g := range w.groups() {
				if found, _ := examined(t, w.db, over, g); len(found) > 0 {
					t.Errorf("group %d: %v", g, found)
				}
			}
			for _, c := range over {
				if len(off(over)) > 0 || c.Remote != 0 || c.RemoteBytes != 0 {
					t.Errorf("the counters are off by %v", c)
				}
			}
		})
	}
}

// Data that comes with a removal would belong to no row.
func TestAmendImportFillsOrRemoves(t *testing.T) {
	w := newImportWorld(t, 1, metapb.Versioning_VERSIONING_NEVER)
	w.writeOld("k")
	w.must("k", w.listing("k", w.old["k"]))
	row := w.rows()[0].Row
	op := &metapb.AmendImportOp{Bucket: 1, Key: []byte("k"), VersionSeq: row.Seq, WriteId: row.WriteId, Forget: true, Fill: &metapb.ObjectRow{WriteId: w.id16()}}
	op.Fill.Data, op.Fill.Size = w.data(10)
	wantRejected(t, "data with a removal", w.on("k", op), errs.InvalidArgument)
}

// The locks of an imported version are unknown until it is described. Another site must not replace it before that.
func TestReplicaSparesAnUndescribedNullVersion(t *testing.T) {
	w := newImportWorld(t, 1, metapb.Versioning_VERSIONING_NEVER)
	w.must("", &metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: w.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, Import: &metapb.BucketImport{}}})
	w.writeOld("a")
	w.must("a", w.listing("a", w.old["a"]))
	have := w.live()[0].Row
	later := &metapb.ObjectRow{Seq: have.Seq + 1, Nonce: 1, NullVersion: true, DeleteMarker: true, ModifiedMs: have.ModifiedMs + 1}
	wantRejected(t, "a later null version", w.receive("a", proto.CloneOf(later)), errs.ObjectLocked)
	w.must("a", &metapb.AmendImportOp{Bucket: 1, Key: []byte("a"), VersionSeq: have.Seq, WriteId: have.WriteId, Describe: &metapb.Attributes{ContentType: "a/b"}})
	wantRejected(t, "without a lock, during the import", w.receive("a", proto.CloneOf(later)), errs.InvalidState)
	w.must("", &metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: w.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED}})
	if res := w.receive("a", later); !res.Ok || len(w.live()) != 2 {
		t.Errorf("after the import, got %v and the versions %v, want both", res, w.live())
	}
}
