package offsite_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	testtier "cairn/test/testkit/tier"
)

const (
	fullPackBytes  = 16 << 20
	packsPerObject = 4
)

// largeStore adds the rows of objects whose data is in packs that exist only in the provider's listings.
type largeStore struct {
	*fixture
	key   []byte // of a real object
	packs []repository.FileID
	names []string // of the packs, in order

	change   uint64       // is added to the size in each row
	received atomic.Int64 // by the provider, which keeps its files in the same heap
}

func newLargeStore(f *fixture, packs int) *largeStore {
	s, writer := &largeStore{fixture: f}, repository.NewWriter()
	for i := range packs {
		sum := sha256.Sum256(fmt.Append(nil, i))
		s.packs = append(s.packs, repository.FileID(append(writer[:], sum[:]...)))
		s.names = append(s.names, "data/"+s.packs[i].String())
	}
	slices.Sort(s.names)
	f.put("some/folder/object", 1)
	var rows bytes.Buffer
	_, err := f.Core.BackupRows(f.t.Context(), &backup.Pos{}, &rows, func() {})
	f.must(err)
	for key, _, rest, ok := metarpc.CutRow(rows.Bytes()); ok; key, _, rest, ok = metarpc.CutRow(rest) {
		if rangestate.CanHaveData(key) {
			s.key = key
		}
	}
	f.provider.with(func() { f.provider.serves = s.servePacks })
	return s
}

func (s *largeStore) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error) {
	for i := 0; from != nil && i < len(s.packs); i += packsPerObject {
		row := &metapb.ObjectRow{Size: packsPerObject*fullPackBytes + s.change, Data: &metapb.Data{}}
		for _, pack := range s.packs[i : i+packsPerObject] {
			extents := []*metapb.PackExtent{{Pack: pack[:], Length: fullPackBytes}}
			row.Data.Offsite = append(row.Data.Offsite, &metapb.ChunkRef{Repository: uint64(s.repo.Key.ID), Length: fullPackBytes, Extents: extents})
		}
		value, err := row.MarshalVT()
		if err == nil {
			_, err = w.Write(metarpc.AppendRow(nil, fmt.Appendf(slices.Clip(s.key), "%09d", i), value))
		}
		if err != nil {
			return backup.Answer{}, err
		}
	}
	return s.Core.BackupRows(ctx, from, io.Discard, ready)
}

// servePacks lists the packs as archived, so that no round reads them.
func (s *largeStore) servePacks(w http.ResponseWriter, r *http.Request) bool {
	if strings.Contains(r.URL.String(), "rounds") {
		runtime.GC() // a round asks for manifests when it has the most in memory
	}
	if r.Method == http.MethodPut {
		s.received.Add(r.ContentLength)
	}
	query := r.URL.Query()
	if query.Get("prefix") != "data/" {
		return false
	}
	first, found := slices.BinarySearch(s.names, query.Get("continuation-token")+query.Get("marker"))
	if found {
		first++
	}
	page := s.names[first:min(len(s.names), first+1000)]
	text := fmt.Appendf(nil, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%s</NextContinuationToken>",
		first+len(page) < len(s.names), page[len(page)-1])
	for _, name := range page {
		text = fmt.Appendf(text, "<Contents><Key>%s</Key><Size>%d</Size><StorageClass>GLACIER</StorageClass>"+
			"<LastModified>2000-01-01T00:00:00Z</LastModified></Contents>",
			name, repository.FileBytes(fullPackBytes))
	}
	_, _ = w.Write(append(text, "</ListBucketResult>"...)) // the round reports a failure
	return true
}

// round writes a round and prunes, with a service of its own.
func (s *largeStore) round() {
	service := offsite.New(offsite.Config{
		Meta: s.Meta, Rows: s, Chunks: s.Chunks, Sites: s.Sites, Key: s.Identities.IdentityKey, Leads: s.Groups.LeadsSystem,
		Secrets: func(context.Context) (json.RawMessage, error) { return nil, nil }, Confirmed: s.Failover.MayExpire,
		Busy: func() bool { return false }, KeyDeletions: s.Keys.Deletions,
		Now: func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) }, Logger: slog.New(slog.DiscardHandler),
	})
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { service.Run(ctx) })
	s.skip(day)
	stop()
	running.Wait()
	st := s.state()
	if st.OnlyBytes != int64(len(s.packs))*fullPackBytes || st.LostPacks > 0 || st.RoundFailure != nil || st.PruneFailure != nil {
		s.t.Fatalf("the round has failed: %+v, %+v, %+v", st, st.RoundFailure, st.PruneFailure)
	}
}

// ownHeap returns the live heap without the files of the provider.
func (s *largeStore) ownHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64()) - s.received.Load()
}

// peaks are how much the live heap grows in a round and its pruning, if no piece has changed, and if all have.
type peaks struct{ unchanged, changed int64 }

func measureRounds(t *testing.T, packs int) (grown peaks) {
	var peak atomic.Int64
	var store atomic.Pointer[largeStore]
	defer store.Store(nil)
	go func() { // in real time
		for ; t.Context().Err() == nil; time.Sleep(5 * time.Millisecond) {
			if s, was := store.Load(), peak.Load(); s != nil {
				peak.CompareAndSwap(was, max(was, s.ownHeap()))
			}
		}
	}()
	withIdleBackup(t, false, func(f *fixture) {
		s := newLargeStore(f, packs)
		s.round()
		store.Store(s)
		defer debug.SetGCPercent(debug.SetGCPercent(10)) // the live heap is known only after a collection
		measure := func() int64 {
			runtime.GC()
			runtime.GC()
			before := s.ownHeap()
			peak.Store(before)
			s.round()
			return peak.Load() - before
		}
		grown.unchanged = measure()
		s.change++
		grown.changed = measure()
	})
	t.Logf("%d packs: %d KB if no piece has changed, and %d KB if all have", packs, grown.unchanged/1000, grown.changed/1000)
	return grown
}

func TestRoundNeedsLittleMemoryForEachFile(t *testing.T) {
	testtier.Release(t)
	const few, many = 20_000, 200_000
	const unchangedMax, changedMax = 95, 150
	small, large := measureRounds(t, few), measureRounds(t, many)
	unchanged, changed := (large.unchanged-small.unchanged)/(many-few), (large.changed-small.changed)/(many-few)
	t.Logf("each further pack: %d and %d bytes", unchanged, changed)
	if unchanged > unchangedMax || changed > changedMax {
		t.Errorf("want at most %d and %d", unchangedMax, changedMax)
	}
}

func TestResultOfARoundDoesNotKeepThePreviousOneInMemory(t *testing.T) {
	withBackup(t, func(f *fixture) {
		base, err := f.repo.Manifest(f.t.Context(), f.round().Name)
		f.must(err)
		piece := weak.Make(slices.Collect(base.Pieces())[0])
		job := &snapshot.Job{
			Rows: f.Core, Repository: f.repo, Uploader: f.Offsite.Uploader, DryRun: true, Now: time.Now, Base: base,
			Files:    repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}},
			Finished: func(repository.Totals) {}, Restarted: func() {},
		}
		result, err := job.Run(f.t.Context())
		f.must(err)
		runtime.GC()
		if piece.Value() != nil {
			f.t.Error("a piece of the previous round is still in memory")
		}
		runtime.KeepAlive(result)
	})
}
