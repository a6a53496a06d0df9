package rangestate

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
)

// countedReader counts the reads of a state.
type countedReader struct {
	pebble.Reader
	iters, gets int
	rows        []byte // prefix of rows; the iterators that start on such a row are counted
	reads       int
}

func (c *countedReader) Get(key []byte) ([]byte, io.Closer, error) {
	c.gets++
	return c.Reader.Get(key)
}

func (c *countedReader) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	c.iters++
	it, err := c.Reader.NewIter(o)
	if err == nil && c.rows != nil && bytes.HasPrefix(o.LowerBound, c.rows) && it.First() { // the iterator's user starts at the first row anyway
		c.reads++
	}
	return it, err
}

// Scrub asks which row names each chunk, for a key with many versions, for a large multipart object and for garbage.
// Originally, each query read all rows of the key, and unsuccessful queries also all garbage rows, so that the total
// cost was quadratic. One iterator may read all rows. Therefore ten times as many rows must not need more iterators,
// nor more gets for each query.
func TestQuestionsReadRowsOnce(t *testing.T) {
	const few = 100
	var iters, gets [2]int
	for i, n := range []int{few, 10 * few} {
		s := newStore(t)
		s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
		s.bucket(2, metapb.Versioning_VERSIONING_NEVER)
		var named, orphans []*metapb.ChunkRef
		for range n {
			put := s.put(1, "versions", 10)
			s.ok(put)
			named = append(named, put.Row.Data.Chunks...)
			old := s.put(2, "garbage", 10)
			s.ok(old)
			orphans = append(orphans, s.chunk(10))
		}
		s.now += 30 * 3600 * 1000
		s.ok(&metapb.TickOp{})
		r := &countedReader{Reader: s.db, rows: appendGroup(nil, s.m.group, subGarbage)}
		ask := func(c *metapb.ChunkRef, want bool) {
			v, err := s.views.View(r, s.m.group)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := v.Refers(storage.Owner{Bucket: 1, Key: "versions"}, storage.ChunkID(c.Id)); err != nil || got != want {
				t.Fatalf("refers %v, %v, want %v", got, err, want)
			}
		}
		for _, c := range named {
			ask(c, true)
		}
		for _, c := range orphans {
			ask(c, false)
		}
		iters[i], gets[i] = r.iters-len(orphans), r.gets // each unsuccessful query searches for new garbage after the last one
		if perQuestion := float64(r.gets) / float64(2*n); perQuestion > 4 {
			t.Errorf("%d versions: %.1f gets for a question", n, perQuestion)
		}
		if r.reads != 1 {
			t.Errorf("%d rows of garbage were read %d times", n, r.reads)
		}
	}
	if iters[1] > iters[0] || iters[0] > 8 || gets[1] > 12*gets[0] {
		t.Errorf("%d iterators and %d gets for %d rows, %d and %d for ten times as many", iters[0], gets[0], few, iters[1], gets[1])
	}
}

// The remembered data about a key and about garbage always agrees with the rows, whatever has changed since.
func TestRememberedNames(t *testing.T) {
	s := newStore(t)
	s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
	var puts []*metapb.PutObjectOp
	var versions []storage.VersionID
	put := func() {
		op := s.put(1, "k", 10)
		res := s.ok(op)
		puts, versions = append(puts, op), append(versions, storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: op.Row.Nonce})
	}
	check := func(what string) {
		t.Helper()
		fresh, err := NewView(s.db, s.m.group)
		if err != nil {
			t.Fatal(err)
		}
		kept, err := s.views.View(s.db, s.m.group)
		if err != nil {
			t.Fatal(err)
		}
		for i, op := range append(puts, s.put(1, "k", 10)) {
			owner, c := storage.Owner{Bucket: 1, Key: "k"}, storage.ChunkID(op.Row.Data.Chunks[0].Id)
			want, err := fresh.Refers(owner, c)
			got, gerr := kept.Refers(owner, c)
			ref, rerr := fresh.FindChunk(owner, c)
			same, serr := kept.FindChunk(owner, c)
			if err != nil || gerr != nil || rerr != nil || serr != nil || got != want || fmt.Sprint(ref) != fmt.Sprint(same) {
				t.Fatalf("%s, chunk %d: refers %v, want %v; found %v, want %v (%v %v %v %v)", what, i, got, want, same, ref, err, gerr, rerr, serr)
			}
			for _, v := range []*View{fresh, kept} {
				if _, holder, err := v.FindHolder(owner, c); err != nil || (holder == nil) != (ref == nil) || holder != nil && holder.VersionSeq != uint64(versions[i].Seq) {
					t.Fatalf("%s, chunk %d: named by %v, %v", what, i, holder, err)
				}
			}
		}
	}
	for range 3 * namesRows {
		put()
	}
	check("written")
	for i := 0; i < len(versions); i += 3 {
		s.ok(s.deleteVersion(1, "k", versions[i]))
	}
	check("every third deleted")
	rows, err := s.view().Garbage(0, 0, 1000)
	if err != nil || len(rows) == 0 {
		t.Fatal(len(rows), err)
	}
	drop := &metapb.DropGarbageOp{}
	for _, r := range rows {
		drop.Ids = append(drop.Ids, &metapb.GarbageID{Seq: uint64(r.Seq), N: r.N})
	}
	s.ok(drop)
	check("and collected")
	s.now += 30 * 3600 * 1000
	put()
	check("a day later, and one more")
	s.ok(s.deleteVersion(1, "k", versions[1]))
	check("deleted when it was long known")
}
