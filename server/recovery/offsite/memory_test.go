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

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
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
		row := &metapb.ObjectRow{Size: packsPerObject * fullPackBytes, Data: &metapb.Data{}}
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

func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

func TestRoundNeedsLittleMemoryForEachFile(t *testing.T) {
	testtier.Release(t)
	const packs, bytesMax = 200_000, 150
	var peak atomic.Int64
	go func() { // in real time
		for ; t.Context().Err() == nil; time.Sleep(5 * time.Millisecond) {
			if was := peak.Load(); liveHeap() > was {
				peak.CompareAndSwap(was, liveHeap())
			}
		}
	}()
	withIdleBackup(t, false, func(f *fixture) {
		s := newLargeStore(f, packs)
		s.round()
		defer debug.SetGCPercent(debug.SetGCPercent(30)) // the live heap is known only after a collection
		runtime.GC()
		runtime.GC()
		before := liveHeap()
		peak.Store(before)
		s.round()
		each := (peak.Load() - before) / packs
		if t.Logf("a round and a pruning need %d bytes for each pack", each); each > bytesMax {
			t.Errorf("want at most %d", bytesMax)
		}
	})
}
