package offsite_test

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/restore"
	"cairn/storage"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	testtier "cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// restoreFrom replaces the store with one that is restored from the last round of a repository.
func (f *fixture) restoreFrom(at repository.Location) {
	f.t.Helper()
	const passphrase = "the passphrase of the test"
	_, err := f.Offsite.Attach(f.t.Context(), at, passphrase)
	f.must(err)
	f.must(f.Close())
	f.options.FS = memfs.New()
	cfg, env := config.Default(), core.Env{FS: f.options.FS, Tune: harness.Small}
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone, cfg.Reserve = f.options.Dir, 1, 1, 1
	f.options.Env(&env)
	options := restore.Options{Site: cloudSite(), Bucket: at.Bucket, Prefix: at.Prefix, Passphrase: passphrase}
	_, err = core.RestoreStore(f.t.Context(), cfg, env, options)
	f.must(err)
	f.open()
}

func (f *fixture) open() {
	f.t.Helper()
	f.Core = harness.MustOpen(f.t, f.options)
	f.bucket.Core = f.Core
	if f.repo != nil { // it reaches the provider through the store
		var err error
		f.repo, err = f.Offsite.Open(f.t.Context(), f.repo.Key.ID)
		f.must(err)
	}
}

// packsIn returns the packs of a repository that the store's rows name.
func (f *fixture) packsIn(id repository.ID) (packs []repository.FileID) {
	f.t.Helper()
	var rows bytes.Buffer
	_, err := f.BackupRows(f.t.Context(), &backup.Pos{}, &rows, func() {})
	f.must(err)
	for key, value, rest, ok := metarpc.CutRow(rows.Bytes()); ok; key, value, rest, ok = metarpc.CutRow(rest) {
		if !rangestate.CanHaveData(key) {
			continue
		}
		row, err := rangestate.DecodeDataRow(key, value)
		if f.must(err); repository.ID(row.Data.Repository()) == id {
			packs = append(packs, repository.PacksOf(row.Data.Offsite)...)
		}
	}
	return packs
}

func (f *fixture) putParts(key string, class storage.StorageClass) {
	f.t.Helper()
	f.want[key] = bytes.Repeat([]byte(key), 5000)
	attributes := &metapb.Attributes{StorageClass: string(class)}
	in := &objects.CreateUploadInput{Bucket: f.bucket.Name, Key: storage.Key(key), Attributes: attributes}
	f.must(harness.PutParts(f.t.Context(), f.Objects, in, f.want[key]))
}

// No counter shows misplaced data here, as in a store whose parts have come home before an upgrade.
func TestPartListComesHomeWithoutItsParts(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		f.leaveOutCold()
		f.putParts("key", storage.StandardIA)
		f.assign("cold").until("the data", hasData)
		f.round()
		f.restoreFrom(f.repo.Location)
		if !hasData(f.state()) {
			f.t.Fatal("the backup has no part list")
		}
		wait.Until(f.t, 10*time.Minute, "the part list on the drives", func() bool { return len(f.packsIn(f.repo.Key.ID)) == 0 })
	})
}

// restoreWithoutLocalData restores the store from a tier. The backup has a further round for each key.
func (f *fixture) restoreWithoutLocalData(keys []string, before func()) {
	f.t.Helper()
	for _, key := range keys {
		f.put(key, 5000)
		f.round()
	}
	f.putCold("cold")
	cold := f.assign("cold")
	cold.until("the data", hasData)
	before()
	f.restoreFrom(cold.Location)
}

func (f *fixture) awaitSearch() offsite.Search {
	f.t.Helper()
	var search offsite.Search
	wait.Until(f.t, time.Hour, "the end of the search", func() bool {
		var err error
		search, err = f.Offsite.Search(f.t.Context())
		return err == nil && len(search.Pending) == 0
	})
	return search
}

func TestSearchContinuesAfterARestartAndKeepsItsDoubt(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		var mu sync.Mutex
		var read []string // the pieces of the backup
		stalled := make(chan struct{})
		f.restoreWithoutLocalData([]string{"a", "b", "c", "d"}, func() {
			f.provider.reject(func(r *http.Request) int {
				if r.Method != http.MethodGet || !strings.HasPrefix(r.URL.Path, "/backup/rows/") {
					return 0
				}
				mu.Lock()
				read = append(read, r.URL.Path)
				n := len(read)
				mu.Unlock()
				switch n {
				case 1:
					f.flip(strings.TrimPrefix(r.URL.Path, "/backup/"), 50)
				case 3:
					close(stalled)
					<-r.Context().Done()
				}
				return 0
			})
		})
		<-stalled
		f.must(f.Close())
		f.open()
		search := f.awaitSearch()
		mu.Lock()
		defer mu.Unlock()
		if len(read) < 4 || slices.Contains(read[2:], read[0]) || slices.Contains(read[2:], read[1]) || read[3] != read[2] {
			f.t.Errorf("the search has read %q, want only the third piece twice", read)
		}
		if st := f.state(); !strings.Contains(search.Skipped, read[0]) || st.OnlyBytes != 3*5000 || st.Cursor != nil {
			f.t.Errorf("the search is %+v with %+v, want three objects, and a doubt because of the first piece", search, st)
		}
	})
}

func TestOnlyAConfirmedStoreKeepsItsDataInAFormerBackupForever(t *testing.T) {
	testtier.Integration(t)
	for name, confirms := range map[string]bool{"rehearsal": false, "confirmed": true} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.restoreWithoutLocalData([]string{"key"}, func() {
					f.must(f.Offsite.StopBackup(f.t.Context()))
					f.countReads("/backup/data/", http.StatusForbidden) // the data cannot come home
				})
				f.awaitSearch()
				f.wantManifests(repository.Lease, 1)
				holds := 0
				if confirms {
					plan, err := f.Failover.PlanHold(f.t.Context())
					f.must(err)
					f.must(f.Failover.ConfirmHold(f.t.Context(), plan.Token))
					holds = 1
				}
				f.wantManifests(repository.Hold, holds)
				f.skip(day)
				f.wantManifests(repository.Hold, holds)
				if kept := f.isKeptWithoutItsRounds(); kept != confirms {
					f.t.Errorf("a pruning after a year keeps the data: %t, want %t", kept, confirms)
				}
			})
		})
	}
}

// wantManifests gives the store a minute to write the manifests of a kind in the backup.
func (f *fixture) wantManifests(kind repository.Kind, want int) {
	f.t.Helper()
	time.Sleep(time.Minute)
	listed, err := f.repo.Rounds(f.t.Context())
	f.must(err)
	if listed = slices.DeleteFunc(listed, func(r repository.Round) bool { return r.Kind != kind }); len(listed) != want {
		f.t.Errorf("the manifests of the kind %s are %v, want %d", kind, listed, want)
	}
}

// isKeptWithoutItsRounds reports whether the store's pack in the backup is still needed a year after its rounds are gone.
func (f *fixture) isKeptWithoutItsRounds() bool {
	f.t.Helper()
	listed, err := f.repo.Rounds(f.t.Context())
	f.must(err)
	for _, round := range listed.Restorable() {
		f.provider.remove("rounds/" + round.String())
	}
	unused, err := f.repo.FindUnused(f.t.Context(), time.Now().Add(365*day))
	f.must(err)
	packs := f.packsIn(f.repo.Key.ID)
	if len(packs) != 1 {
		f.t.Fatalf("the rows name the packs %v, want one", packs)
	}
	_, isUnused := unused.Files.Packs.Get(packs[0])
	return !isUnused
}
