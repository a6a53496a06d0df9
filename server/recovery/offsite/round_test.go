package offsite_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/metarpc"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/wait"
)

func TestRoundUploadsOnlyNewDataAndOnlyCiphertext(t *testing.T) {
	withBackup(t, func(f *fixture) {
		for i, size := range []int{0, 100, 5000, 64 << 10, 300 << 10, repository.PackBytes + 1} {
			f.put(fmt.Sprintf("secret-name-%d", i), size)
		}
		f.wantContents(f.round().Name, f.want)
		if packs := f.provider.takePuts("data/"); packs != 3 {
			f.t.Errorf("%d packs, want one for the small objects and two for the large one", packs)
		}
		f.provider.with(func() {
			for name, file := range f.provider.files {
				if bytes.Contains(file.data, []byte("secret-name")) || bytes.Contains(file.data, f.want["secret-name-2"][:32]) {
					f.t.Errorf("%s has clear text", name)
				}
			}
		})
		if summary := f.round(); summary.UploadedBytes != 0 || summary.Totals.Versions != 6 {
			f.t.Errorf("a round without changes: %+v", summary)
		}
		f.put("secret-name-2", 7000)
		summary := f.round()
		if f.wantContents(summary.Name, f.want); summary.UploadedBytes != 7000 {
			f.t.Errorf("%d bytes were uploaded for an overwrite of 7000", summary.UploadedBytes)
		}
	})
}

func TestRoundReplacesWhatTheProviderHasLostOrDamaged(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 100<<10)
		f.round()
		for _, folder := range []string{"data/", "rows/", "rounds/", "keys/"} {
			for _, damage := range []bool{false, true} {
				f.provider.with(func() {
					f.provider.ahead += time.Minute
					for name, file := range f.provider.files {
						if strings.HasPrefix(name, folder) && damage {
							file.data[len(file.data)/2] ^= 1
							f.provider.files[name] = fakeFile{file.data, time.Now().Add(f.provider.ahead)}
						} else if strings.HasPrefix(name, folder) {
							delete(f.provider.files, name)
						}
					}
				})
				f.wantContents(f.round().Name, f.want)
			}
		}
		if keys := f.provider.names("keys/"); len(keys) != 2 {
			f.t.Errorf("the key files are %q, want the damaged one and a new one", keys)
		}
	})
}

func TestRoundStartsAgainIfDataIsGoneBeforeItsTurn(t *testing.T) {
	withBackup(t, func(f *fixture) {
		for i := range 8 { // more packs than are read at a time
			f.put(fmt.Sprint("large", i), 9<<20)
		}
		f.put("z", 9<<20)
		stalled, resume := make(chan struct{}), make(chan struct{})
		var once sync.Once
		f.provider.with(func() {
			f.provider.before = func(r *http.Request) int {
				if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/data/") {
					once.Do(func() { close(stalled) })
					<-resume
				}
				return 0
			}
		})
		request, err := f.Offsite.RequestRound(f.t.Context(), f.repo.Key.ID)
		f.must(err)
		<-stalled
		old := f.chunksOf("z")
		f.put("z", 5000)
		time.Sleep(10 * time.Second)
		if removed := f.Garbage.Stats().ChunksRemoved; removed != 0 {
			f.t.Errorf("%d chunks were removed during the round", removed)
		}
		_, err = f.Chunks.Remove(f.t.Context(), old) // as the collector does after its delay
		f.must(err)
		close(resume)
		wait.Until(f.t, time.Minute, "a complete round", func() bool { return f.state().Served >= request })
		summary := f.state().Backup
		if f.wantContents(summary.Name, f.want); summary.UploadedBytes != 8*9<<20+5000 {
			f.t.Errorf("%d bytes were uploaded, want each object once", summary.UploadedBytes)
		}
	})
}

func TestLostObjectDoesNotPreventTheRoundAndKeepsItsEarlierCopy(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("saved", 5000)
		f.round()
		f.put("never-saved", 5000)
		_, err := f.Chunks.Remove(f.t.Context(), slices.Concat(f.chunksOf("saved"), f.chunksOf("never-saved")))
		f.must(err)
		if totals := f.round().Totals; totals.Absent != 1 || totals.Versions != 2 {
			f.t.Errorf("%+v, want one of two versions absent", totals)
		}
		f.delete("never-saved")
		f.wantContents(f.round().Name, f.want)
	})
}

func TestFailedRoundSaysWhyAndContinuesFromItsCheckpoint(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 1<<20)
		var mu sync.Mutex
		var uploaded bool
		f.provider.with(func() {
			f.provider.before = func(r *http.Request) int {
				mu.Lock()
				defer mu.Unlock()
				if uploaded = uploaded || strings.Contains(r.URL.Path, "/data/"); uploaded && strings.Contains(r.URL.Path, "-backup-") {
					return http.StatusInsufficientStorage
				}
				return 0
			}
		})
		_, err := f.Offsite.RequestRound(f.t.Context(), f.repo.Key.ID)
		f.must(err)
		wait.Until(f.t, time.Minute, "a failure", func() bool { return f.state().RoundFailure != nil })
		if why := f.state().RoundFailure.Why; !strings.Contains(why, "full") {
			f.t.Errorf("the cause is %q", why)
		}
		f.provider.with(func() { f.provider.before = nil })
		f.wantContents(f.round().Name, f.want)
		if packs := f.provider.takePuts("data/"); packs != 1 || f.state().RoundFailure != nil {
			f.t.Errorf("%d packs were written, want 1; failure: %+v", packs, f.state().RoundFailure)
		}
	})
}

func TestInterruptedRoundKeepsTheUploadsOfAnUnfinishedPiece(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("a", 9<<20)
		f.put("b", 9<<20)
		var packs atomic.Int64
		f.provider.reject(func(r *http.Request) int {
			if r.Method != http.MethodPut || !strings.Contains(r.URL.Path, "/data/") || packs.Add(1) == 1 {
				return 0
			}
			time.Sleep(time.Second) // for the other pack
			return http.StatusForbidden
		})
		_, err := f.Offsite.RequestRound(f.t.Context(), f.repo.Key.ID)
		f.must(err)
		wait.Until(f.t, time.Minute, "a failure", func() bool { return f.state().RoundFailure != nil })
		f.provider.reject(nil)
		summary := f.round()
		if f.wantContents(summary.Name, f.want); summary.UploadedBytes != 9<<20 {
			f.t.Errorf("%d bytes were uploaded, want only the second object", summary.UploadedBytes)
		}
	})
}

// impatientRows ends each snapshot of a range with an error, eight times, as another node does after a slow upload.
type impatientRows struct {
	*fixture
	attempts int
}

func (r *impatientRows) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error) {
	if from == nil || r.attempts == 8 {
		return r.Core.BackupRows(ctx, from, w, ready)
	}
	r.attempts++
	r.put(fmt.Sprint("key", r.attempts), 5000)
	_, err := r.Core.BackupRows(ctx, from, w, ready)
	if err == nil {
		_, err = w.Write(metarpc.AppendRow(nil, []byte{0xff}, nil)) // a row of another kind ends the last piece
	}
	return backup.Answer{}, cmp.Or[error](err, errs.New(errs.Timeout, "test", "", "the reader is too slow"))
}

func TestRoundContinuesWhileInterruptedSnapshotsMakeProgress(t *testing.T) {
	withBackup(t, func(f *fixture) {
		files, err := f.repo.Files(f.t.Context())
		f.must(err)
		job := &snapshot.Job{
			Rows: &impatientRows{fixture: f}, Repository: f.repo, Uploader: f.Offsite.Uploader, Writer: repository.NewWriter(),
			Copies: true, Now: time.Now, Files: files, Rereads: func(repository.FileID) bool { return true },
			Checkpoint: func(context.Context, *repository.Manifest) error { return nil },
			Uploaded:   func(int64) {}, Finished: func(repository.Totals) {}, Restarted: func() {},
		}
		result, err := job.Run(f.t.Context())
		if f.must(err); result.Manifest.Totals.Versions != 8 || f.provider.takePuts("data/") != 8 {
			f.t.Errorf("the round has %+v, want eight versions, each uploaded once", result.Manifest.Totals)
		}
	})
}

func TestRoundOutlastsAShortLossOfTheConnection(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		back := time.Now().Add(10 * time.Second)
		f.provider.reject(func(r *http.Request) int {
			if r.Method == http.MethodPut && time.Now().Before(back) {
				panic(http.ErrAbortHandler)
			}
			return 0
		})
		if summary := f.round(); summary.Began.After(back.Add(-5 * time.Second)) {
			f.t.Errorf("the round has begun again at %s", summary.Began)
		}
	})
}

func TestPruningKeepsEveryListedRoundAndFreesTheRest(t *testing.T) {
	withBackup(t, func(f *fixture) {
		contents := map[repository.RoundName]map[string][]byte{}
		f.put("stays", 5000)
		for i := range 12 {
			f.put("changes", 2<<20)
			contents[f.roundAfter(11*day).Name] = maps.Clone(f.want)
			listed, err := f.repo.Rounds(f.t.Context())
			f.must(err)
			if n := len(listed.Restorable()) - len(listed.Expired()); i > 3 && n != 4 {
				f.t.Fatalf("%d rounds are kept, want those of the last 30 days and the one before", n)
			}
			for _, round := range listed.Restorable() {
				f.wantContents(round.RoundName, contents[round.RoundName])
			}
		}
		if packs := f.provider.names("data/"); len(packs) > 6 {
			f.t.Errorf("%d packs are left, want at most 6: the first one is mostly dead, so it must go too", len(packs))
		}
		f.wantContents(f.roundAfter(3650*day).Name, f.want)
	})
}

func TestPruningMakesRoomAtAFullProvider(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		f.round()
		f.delete("key")
		f.skip(2 * day)
		f.provider.reject(func(r *http.Request) int {
			if r.Method == http.MethodPut && len(f.provider.names("data/")) > 0 {
				return http.StatusInsufficientStorage
			}
			return 0
		})
		if f.skip(20 * day); len(f.provider.names("data/")) != 1 || f.state().RoundFailure == nil {
			f.t.Fatalf("within the retention, the packs are %q, and the failure is %v", f.provider.names("data/"), f.state().RoundFailure)
		}
		f.skip(20 * day)
		f.wantContents(f.round().Name, f.want)
	})
}

func TestRoundsOfACopiedBucketKeepTheirOrder(t *testing.T) {
	withBackup(t, func(f *fixture) {
		last := f.round().Name
		for i, name := range f.provider.names("rounds/") {
			f.provider.with(func() {
				f.provider.files[name] = fakeFile{f.provider.files[name].data, time.Now().Add(-time.Duration(i) * time.Second)}
			})
		}
		listed, err := f.repo.Rounds(f.t.Context())
		if f.must(err); listed[len(listed)-1].RoundName != last {
			f.t.Errorf("the rounds are %v, want %s at the end", listed, last)
		}
	})
}

func TestListSaysWhatRoundsLackNow(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		f.round()
		last := func() status.Round {
			lists, err := f.Offsite.ListRounds(f.t.Context())
			f.must(err)
			return lists[0].Rounds[len(lists[0].Rounds)-1]
		}
		if f.provider.remove("data/"); last().LostPacks != 1 {
			f.t.Errorf("without its pack, the round is %+v", last())
		}
		if f.provider.remove("rows/"); last().Unreadable == "" {
			f.t.Errorf("without its pieces, the round is %+v", last())
		}
	})
}

func TestPruningDeletesNothingWhileAManifestIsUnreadable(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		f.round()
		f.delete("key")
		f.roundAfter(2 * day)
		f.provider.with(func() { f.provider.ahead += 40 * day })
		last := f.round().Name
		f.provider.with(func() { f.provider.files["rounds/"+last.String()].data[20] ^= 1 })
		before := f.provider.names("")
		if _, err := f.repo.Prune(f.t.Context(), time.Time{}, f.Failover.MayExpire); err == nil || !slices.Equal(f.provider.names(""), before) {
			f.t.Errorf("the pruning returned %v, and left %d of %d files", err, len(f.provider.names("")), len(before))
		}
	})
}

func TestLastRoundOfACopyOfTheStoreStaysUntilItIsForgotten(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		own, then := f.round().Name, maps.Clone(f.want)
		clones, err := f.repo.Manifest(f.t.Context(), own)
		f.must(err)
		clones.Name.Number++
		f.must(f.repo.PutManifest(f.t.Context(), clones))
		f.delete("key")
		for range 3 {
			f.roundAfter(40 * day)
		}
		f.wantContents(clones.Name, then)
		st := f.state()
		if st.Issued.Writer == own.Writer || len(st.Others) != 1 {
			f.t.Fatalf("the store is writer %s, and was %s; the others are %v", st.Issued.Writer, own.Writer, st.Others)
		}
		if err := f.Offsite.Forget(f.t.Context(), f.repo.Key.ID, st.Issued.Writer); !errs.Is(err, errs.InvalidArgument) {
			f.t.Errorf("forgetting the store itself: %v", err)
		}
		f.must(f.Offsite.Forget(f.t.Context(), f.repo.Key.ID, own.Writer))
		f.roundAfter(29 * day)
		f.wantContents(clones.Name, then)
		f.roundAfter(3 * day)
		if packs := f.provider.names("data/"); len(packs) > 0 {
			f.t.Errorf("%q are left", packs)
		}
	})
}

func TestReadsOfRangesAreExactAndNeverReturnDamagedBytes(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const size = 600 << 10
		f.put("before", 3000)
		f.put("key", size)
		refs := f.offsiteChunksOf(f.round().Name, "key")
		edges := []int64{0, 1, 64<<10 - 3001, 64<<10 - 3000, 256<<10 - 3000, 300 << 10, size - 1, size}
		check := func(from, to int64) error {
			var got bytes.Buffer
			err := f.Offsite.Read(f.t.Context(), &got, refs, from, to-from)
			if want := f.want["key"][from:to]; !bytes.HasPrefix(want, got.Bytes()) || (err == nil && got.Len() != len(want)) {
				f.t.Fatalf("the bytes from %d to %d are wrong: %v", from, to, err)
			}
			return err
		}
		for i, from := range edges {
			for _, to := range edges[i:] {
				f.must(check(from, to))
			}
		}
		name := f.provider.names("data/")[0]
		var file fakeFile
		f.provider.with(func() { file = f.provider.files[name] })
		flipped := slices.Clone(file.data)
		flipped[400<<10] ^= 1
		for _, data := range [][]byte{flipped, file.data[:len(file.data)-1], file.data[:4*(64<<10+16)]} {
			f.provider.with(func() { f.provider.files[name] = fakeFile{data, file.written} })
			if err := check(0, size); !errs.Is(err, errs.Unavailable) || !repository.IsFileFault(err) {
				f.t.Errorf("a damaged pack of %d bytes: %v", len(data), err)
			}
		}
		wait.Until(f.t, time.Minute, "a recorded failure", func() bool { return f.state().ReadFailure != nil })
	})
}

func TestOnlyThePassphrasesOpenTheRepository(t *testing.T) {
	withBackup(t, func(f *fixture) {
		if _, _, err := f.repo.Open(f.t.Context(), "a new passphrase"); !errs.Is(err, errs.AccessDenied) {
			f.t.Errorf("a wrong passphrase: %v", err)
		}
		_, err := f.Offsite.Attach(f.t.Context(), f.repo.Location, "a new passphrase")
		f.must(err)
		opened, _, err := f.repo.Open(f.t.Context(), "a new passphrase")
		if f.must(err); *opened.Key != *f.repo.Key {
			f.t.Error("the new passphrase opens another key")
		}
	})
}
