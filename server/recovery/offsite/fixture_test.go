package offsite_test

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

const day = 24 * time.Hour

// fixture is a store with unencrypted objects that is backed up to a fakeProvider.
type fixture struct {
	*core.Core
	t        *testing.T
	options  harness.Options
	provider *fakeProvider
	bucket   harness.Bucket
	repo     *repository.Repository
	want     map[string][]byte
	random   *rand.ChaCha8
	ahead    atomic.Int64 // of the store's clock, as a time.Duration
}

func withBackup(t *testing.T, test func(*fixture)) {
	withIdleBackup(t, true, func(f *fixture) {
		f.round()
		test(f)
	})
}

// withIdleBackup does not wait for a round. Without workers, the store writes none.
func withIdleBackup(t *testing.T, workers bool, test func(*fixture)) {
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{t: t, provider: newFakeProvider(t), want: map[string][]byte{}, random: rand.NewChaCha8([32]byte{})}
		f.options = harness.Options{
			FS: memfs.New(), Dir: "/store", Zones: 1, DrivesPerZone: 1, Workers: workers, Env: func(e *core.Env) {
				e.DialSite = f.provider.dial
				e.Now = func() time.Time { return time.Now().Add(time.Duration(f.ahead.Load())) }
			},
		}
		f.open()
		defer func() { f.Close() }() // a test may replace the store
		f.bucket = harness.MustMakeBucket(t, f.Core, "bucket")
		f.must(f.Sites.Put(t.Context(), cloudSite(), false))
		attached, err := f.Offsite.Attach(t.Context(), repository.Location{Site: "cloud", Bucket: "backup"}, "")
		f.must(err)
		f.repo, err = f.Offsite.Open(t.Context(), attached.ID)
		f.must(err)
		f.must(f.Offsite.StartBackup(t.Context(), attached.ID, offsite.Schedule{Every: day, KeepDays: 30}))
		test(f)
	})
}

func cloudSite() site.Site {
	return site.Site{Name: "cloud", Kind: site.S3, Endpoint: "http://cloud", Region: "r", AccessKey: "a", SecretKey: "s", Plaintext: true}
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) put(key string, size int) {
	f.t.Helper()
	body := make([]byte, size)
	_, _ = f.random.Read(body) // never fails
	f.must(f.bucket.Put(f.t.Context(), key, body))
	f.want[key] = body
}

func (f *fixture) delete(key string) {
	f.t.Helper()
	f.must(f.bucket.Delete(f.t.Context(), key))
	delete(f.want, key)
}

func (f *fixture) state() *offsite.State {
	f.t.Helper()
	st, err := f.Offsite.State(f.t.Context(), f.repo.Key.ID)
	f.must(err)
	return st
}

// round waits for a new round.
func (f *fixture) round() *offsite.Summary {
	f.t.Helper()
	request, err := f.Offsite.RequestRound(f.t.Context(), f.repo.Key.ID)
	f.must(err)
	if !wait.Poll(time.Hour, time.Second, func() bool { return f.state().Served >= request }) {
		f.t.Fatalf("no round was completed: %+v", f.state().RoundFailure)
	}
	return f.state().Backup
}

// roundAfter lets time pass at the provider, and then writes a round and prunes.
func (f *fixture) roundAfter(d time.Duration) *offsite.Summary {
	f.t.Helper()
	f.provider.with(func() { f.provider.ahead += d })
	summary := f.round()
	_, err := f.repo.Prune(f.t.Context(), time.Time{}, f.Failover.MayExpire)
	f.must(err)
	return summary
}

// skip lets time pass for the store and the provider, and gives the store a minute to act on that.
func (f *fixture) skip(d time.Duration) {
	f.provider.with(func() { f.provider.ahead += d })
	f.ahead.Add(int64(d))
	time.Sleep(time.Minute)
}

// chunksOf returns the local chunks of a key.
func (f *fixture) chunksOf(key string) (chunks []*metapb.ChunkRef) {
	f.t.Helper()
	var rows bytes.Buffer
	_, err := f.BackupRows(f.t.Context(), &backup.Pos{}, &rows, func() {})
	f.must(err)
	return f.visibleVersions(rows.Bytes())[key].Data.Chunks
}

func (f *fixture) offsiteChunksOf(name repository.RoundName, key string) []*metapb.ChunkRef {
	f.t.Helper()
	return f.versionsOf(name)[key].Data.Offsite
}

func (f *fixture) visibleVersions(rows []byte) map[string]*metapb.ObjectRow {
	f.t.Helper()
	versions := map[string]*metapb.ObjectRow{}
	for key, value, rest, ok := metarpc.CutRow(rows); ok; key, value, rest, ok = metarpc.CutRow(rest) {
		if !rangestate.CanHaveData(key) {
			continue
		}
		row, err := rangestate.DecodeDataRow(key, value)
		if f.must(err); !rangestate.Hidden(row.Version()) {
			versions[string(row.Owner.Key)] = row.Version()
		}
	}
	return versions
}

func (f *fixture) versionsOf(name repository.RoundName) map[string]*metapb.ObjectRow {
	f.t.Helper()
	m, err := f.repo.Manifest(f.t.Context(), name)
	f.must(err)
	var all []byte
	for piece := range m.Pieces() {
		rows, err := f.repo.Rows(f.t.Context(), piece)
		f.must(err)
		all = append(all, rows...)
	}
	return f.visibleVersions(all)
}

// wantContents reads the objects of a round from the repository alone.
func (f *fixture) wantContents(name repository.RoundName, want map[string][]byte) {
	f.t.Helper()
	got := map[string][]byte{}
	for key, version := range f.versionsOf(name) {
		body := bytes.NewBuffer(version.Data.GetInline())
		if refs := version.Data.GetOffsite(); len(refs) > 0 {
			f.must(f.Offsite.Read(f.t.Context(), body, refs, 0, int64(version.Size)))
		}
		got[key] = body.Bytes()
	}
	if !maps.EqualFunc(got, want, bytes.Equal) {
		f.t.Fatalf("round %s differs: it has the keys %q, want %q", name, slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}
