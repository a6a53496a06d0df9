package offsite_test

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	testtier "cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestBackupHealsATierThatHasLostData(t *testing.T) {
	testtier.CI(t)
	for name, lose := range map[string]func(*fixture){
		"lost files": func(f *fixture) {
			f.provider.remove("cold/data/")
			f.verify()
		},
		"lost provider": func(f *fixture) {
			f.failOriginal(http.StatusForbidden, "InvalidAccessKeyId")
			f.endTier()
		},
		"while the backup is stopped": func(f *fixture) {
			f.must(f.Offsite.StopBackup(f.t.Context()))
			f.provider.remove("cold/data/")
			f.verify()
			time.Sleep(10 * time.Minute)
			f.schedule(30)
		},
		"while the class is left out": func(f *fixture) {
			f.leaveOutCold()
			f.provider.remove("cold/data/")
			f.schedule(30)
		},
		"with the backup's files, which are put back later": func(f *fixture) {
			pack := f.provider.names("data/")[0]
			var saved fakeFile
			f.provider.with(func() { saved = f.provider.files[pack] })
			f.provider.remove("data/")
			f.provider.remove("cold/data/")
			if f.round().Fuller == nil {
				f.t.Error("a round without any data names no fuller one")
			}
			time.Sleep(10 * time.Minute)
			f.provider.with(func() { f.provider.files[pack] = saved })
			f.verify()
		},
		"lost provider, and a backup elsewhere since": func(f *fixture) {
			f.failOriginal(http.StatusForbidden, "InvalidAccessKeyId")
			next, err := f.Offsite.Attach(f.t.Context(), repository.Location{Site: "cloud", Bucket: "backup", Prefix: "next/"}, "")
			f.must(err)
			f.repo, err = f.Offsite.Open(f.t.Context(), next.ID)
			f.must(err)
			f.schedule(30)
			f.endTier()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.putWanted("key")
				cold := f.assign("cold")
				cold.until("the data", hasData)
				f.round()
				lose(f)
				wait.Until(f.t, time.Hour, "the object", func() bool {
					body, err := f.bucket.Get(f.t.Context(), "key")
					return err == nil && bytes.Equal(body, f.want["key"])
				})
				f.skip(day)
				f.skip(day)
				if st := f.state(); st.OnlyBytes > 0 || cold.state().LostPacks > 0 {
					f.t.Errorf("the object has not left the backup, or is still reported: %+v, %+v", st, cold.state())
				}
				f.wantContents(f.round().Name, f.want)
			})
		})
	}
}

func TestOutageOfAFormerTierGivesUpNoDataForACopyThatIsUnreadable(t *testing.T) {
	for name, archived := range map[string]bool{"damaged": false, "archived": true} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.putWanted("key")
				f.assign("cold").until("the data", hasData)
				f.round()
				pack, back := f.provider.names("data/")[0], time.Now().Add(5*time.Minute)
				f.provider.with(func() {
					f.provider.files[pack].data[100] ^= 1
					f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
						switch {
						case strings.Contains(r.URL.Path+r.URL.Query().Get("prefix"), "cold/") && time.Now().Before(back):
							http.Error(w, "<Error><Code>InvalidAccessKeyId</Code></Error>", http.StatusForbidden)
						case archived && strings.HasSuffix(r.URL.Path, pack):
							if r.Method == http.MethodPost {
								f.t.Error("a retrieval was requested")
							}
							http.Error(w, "<Error><Code>InvalidObjectState</Code></Error>", http.StatusForbidden)
						default:
							return false
						}
						return true
					}
				})
				f.endTier()
				wait.Until(f.t, time.Hour, "the data on the drives", func() bool { return len(f.chunksOf("key")) > 0 })
			})
		})
	}
}

func (f *fixture) putRandomCold(key string, size int) {
	f.t.Helper()
	f.want[key] = make([]byte, size)
	_, _ = f.random.Read(f.want[key]) // never fails
	f.must(f.bucket.PutInClass(f.t.Context(), key, storage.StandardIA, f.want[key]))
}

// flip changes a bit near the beginning of a file, or with a negative offset near its end.
func (f *fixture) flip(name string, offset int) {
	f.provider.with(func() {
		data := f.provider.files[name].data
		data[(len(data)+offset)%len(data)] ^= 1
	})
}

func TestHealingKeepsIntactDataWhoseCopyIsDamaged(t *testing.T) {
	withBackup(t, func(f *fixture) {
		keys := []string{"a", "b"}
		for _, key := range keys {
			f.putRandomCold(key, 300<<10)
		}
		f.round()
		f.assign("cold").until("the data", func(st *offsite.State) bool { return st.OnlyBytes == 600<<10 })
		f.round()
		f.flip(f.provider.names("data/")[0], 100)
		f.flip(f.provider.names("cold/data/")[0], -100)
		if _, err := f.bucket.Get(f.t.Context(), "b"); err == nil {
			f.t.Fatal("the damaged object is readable")
		}
		time.Sleep(20 * time.Minute)
		for _, key := range keys {
			if body, err := f.bucket.Get(f.t.Context(), key); err != nil || !bytes.Equal(body, f.want[key]) {
				f.t.Errorf("%s is not intact: %v", key, err)
			}
		}
	})
}

func TestObjectWithALostPackIsNotTransferredByEveryRound(t *testing.T) {
	testtier.CI(t)
	withBackup(t, func(f *fixture) {
		f.putRandomCold("large", 20<<20)
		cold := f.assign("cold")
		cold.until("the data", hasData)
		f.flip(f.provider.names("cold/data/")[0], -100)
		f.round()
		cold.until("a lost pack", func(st *offsite.State) bool { return st.LostPacks == 1 })
		time.Sleep(time.Minute)
		reads := f.countReads("/cold/data/", 0)
		f.skip(time.Hour)
		if last := f.state().Backup; last.Totals.Uncopied != 1 || last.UploadedBytes > 0 || reads.Load() > 0 {
			f.t.Errorf("the next round is %+v, after %d reads of the tier", last, reads.Load())
		}
	})
}
