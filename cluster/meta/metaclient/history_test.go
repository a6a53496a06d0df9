package metaclient

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

const dayMS = 24 * 60 * 60 * 1000

// localRanges applies commands directly to the state machines. Bucket 1 has versioning, and two days of history.
type localRanges struct {
	t         *testing.T
	db        *pebble.DB
	client    *Client
	now       int64
	proposals int
	splitAt   string       // the first range splits here before the next proposal
	after     func() error // runs after each proposal; its error replaces the response
}

func newLocalRanges(t *testing.T) *localRanges {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	b := db.NewBatch()
	testkit.Must(t, errors.Join(rangestate.Birth(b, &metapb.RangeDescriptor{Group: 2}), b.Commit(pebble.NoSync)))
	l := &localRanges{t: t, db: db, now: 1_700_000_000_000, after: func() error { return nil }}
	topo := &topology.Topology{Groups: map[topology.GroupID]topology.Group{2: {ID: 2}}}
	l.client = New(l, Config{
		Topology: func() *topology.Topology { return topo }, Rand: rand.Reader,
		Now: func() time.Time { return time.UnixMilli(l.now) }, Time: func() topology.Time { return topology.TimeOf(l.now) },
	})
	row := &metapb.BucketRow{Id: 1, Generation: 1, Versioning: metapb.Versioning_VERSIONING_ENABLED, History: &metapb.BucketHistory{Days: 2}}
	_, err = l.client.Do(t.Context(), 1, "", &metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{Row: row}}})
	testkit.Must(t, err)
	return l
}

func (l *localRanges) apply(g topology.GroupID, data []byte, birth bool) []byte {
	b := l.db.NewIndexedBatch()
	out, err := rangestate.New(g).Apply(b, []topology.Entry{{TimeMS: l.now, Data: data, Config: 1, Birth: birth}})
	testkit.Must(l.t, errors.Join(err, b.Commit(pebble.NoSync)))
	return out[0]
}

func (l *localRanges) Propose(_ context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	if l.proposals++; l.splitAt != "" {
		split, err := (&metapb.RangeCommand{Version: 1, Id: make([]byte, 16), Op: &metapb.RangeCommand_Split{Split: &metapb.SplitOp{
			Child: 3, At: &metapb.PosPB{Bucket: 1, Key: []byte(l.splitAt)}, ConfigIndex: 1, Replicas: []*metapb.ChildReplica{{Parent: "a", Child: "b", Voter: true}},
		}}}).MarshalVT()
		testkit.Must(l.t, err)
		l.apply(2, split, true)
		_, err = rangestate.NewView(l.db, 3)
		testkit.Must(l.t, err)
		l.splitAt = ""
	}
	return l.apply(g, data, false), l.after()
}

func (l *localRanges) Read(_ context.Context, _ topology.GroupID, fn func(pebble.Reader) error) error {
	return fn(l.db)
}

func (l *localRanges) ReadSnapshot(_ context.Context, _ topology.GroupID, fn func(pebble.Reader, <-chan struct{}) error) error {
	return fn(l.db, nil)
}

// write adds n versions to a key, and returns the entry that hides them.
func (l *localRanges) write(key string, n int) *metapb.RestoreEntry {
	e := &metapb.RestoreEntry{Key: []byte(key)}
	for range n {
		id := l.client.NewWriteID()
		op := &metapb.PutObjectOp{Bucket: 1, Key: e.Key, Row: &metapb.ObjectRow{WriteId: id[:], Size: 1, Data: &metapb.Data{Inline: []byte("x")}}}
		res, err := l.client.Do(l.t.Context(), 1, storage.Key(key), &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: op}})
		testkit.Must(l.t, err)
		e.IfNewest, e.Hide = res.VersionSeq, append(e.Hide, res.VersionSeq)
	}
	return e
}

func (l *localRanges) restore(entries ...*metapb.RestoreEntry) {
	l.t.Helper()
	results, err := l.client.RestoreKeys(l.t.Context(), nil, &metapb.RestoreKeysOp{Bucket: 1, Entries: entries})
	testkit.Must(l.t, err)
	for i := range entries {
		testkit.Must(l.t, resultErr(results[i]))
	}
}

func (l *localRanges) wantFreed(req FreeRequest, versions int) Freed {
	l.t.Helper()
	req.Bucket = 1
	freed, err := l.client.FreeHistory(l.t.Context(), req)
	if err != nil || freed.Versions != int64(versions) || freed.Bytes != int64(versions) {
		l.t.Fatalf("got %+v and %v, want %d versions of one byte", freed, err, versions)
	}
	return freed
}

func TestKeyWithManyVersionsChangesItsCurrentOneOnce(t *testing.T) {
	for _, n := range [][2]int{{2500, 2300}, {1, 1000}, {1000, 1}} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			l := newLocalRanges(t)
			good := l.write("k", n[0])
			l.restore(good)
			bad := l.write("k", n[1])
			bad.Show = good.Hide
			entries := []*metapb.RestoreEntry{l.write("a", 1), bad, l.write("z", 1)}
			l.after = func() error {
				return l.client.Read(t.Context(), 1, "k", func(r rangestate.Reader) error {
					row, err := r.Object(1, "k", nil)
					if seq := row.GetSeq(); seq != good.IfNewest && seq != bad.IfNewest {
						t.Errorf("version %d is current during the restore", seq)
					}
					return err
				})
			}
			l.restore(entries...)
			l.wantFreed(FreeRequest{Prefix: "k", Exact: true, PurgeThroughMS: l.now}, n[1])
		})
	}
}

func TestRestoreSurvivesSplitsAndLostResponses(t *testing.T) {
	for _, splitFirst := range []bool{true, false} {
		l := newLocalRanges(t)
		entries := []*metapb.RestoreEntry{l.write("a", 1), l.write("z", 1)}
		if l.proposals = 0; splitFirst {
			l.splitAt = "m"
		}
		l.after = func() error {
			if l.proposals > 1 {
				return nil
			}
			if !splitFirst {
				l.splitAt = "m"
			}
			return errs.New(errs.OutcomeUnknown, "test", "", "")
		}
		l.restore(entries...)
		l.wantFreed(FreeRequest{PurgeThroughMS: l.now}, 2)
	}
}

func TestFreeHistoryWaitsForTheEndAndFollowsASplit(t *testing.T) {
	l := newLocalRanges(t)
	l.restore(l.write("a", 2), l.write("z", 2))
	end := l.now + 2*dayMS
	l.proposals = 0
	for _, l.now = range []int64{l.now, end - 1} {
		if freed, want := l.wantFreed(FreeRequest{}, 0), min(end, l.now+dayMS); freed.NextMS != want || l.proposals > 0 {
			t.Fatalf("got %+v after %d commands, want the next pass at %d and no command", freed, l.proposals, want)
		}
	}
	l.now, l.splitAt = end, "m"
	l.wantFreed(FreeRequest{}, 4)
}
