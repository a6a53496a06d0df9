package offsite_test

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
)

// wantWholeManifests reads every backup round that the provider still has, even if it has expired.
func (f *fixture) wantWholeManifests(contents map[repository.RoundName]map[string][]byte) {
	f.t.Helper()
	listed, err := f.repo.Rounds(f.t.Context())
	f.must(err)
	for _, round := range listed {
		if round.Kind == repository.Backup {
			f.wantContents(round.RoundName, contents[round.RoundName])
		}
	}
}

func TestPruningConvergesAfterAShorterRetention(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("changes", 5000)
		old := f.round().Name
		f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: 3}))
		f.round()
		contents := map[repository.RoundName]map[string][]byte{}
		for days := 4; days <= 48; days += 4 {
			f.put("changes", 5000)
			contents[f.roundAfter(4*day).Name] = maps.Clone(f.want)
			stays := len(f.provider.names("rounds/"+old.String())) > 0
			if want := days <= 30; stays != want {
				f.t.Fatalf("after %d days, the round with a retention of 30 days exists: %t, want %t", days, stays, want)
			}
		}
		f.wantWholeManifests(contents)
		if packs := f.provider.names("data/"); len(packs) > 4 {
			f.t.Errorf("%d packs are left, want at most 4", len(packs))
		}
	})
}

func TestFileThatCannotBeDeletedHoldsUpNoOther(t *testing.T) {
	for _, folder := range []string{"rounds/", "data/"} {
		t.Run(folder, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.put("changes", 5000)
				first, contents := f.round().Name, maps.Clone(f.want)
				files := f.provider.names(folder)
				locked, pack := files[len(files)-1], f.provider.names("data/")[0]
				f.provider.reject(func(r *http.Request) int {
					if r.Method == http.MethodDelete && strings.HasSuffix(r.URL.Path, locked) {
						return http.StatusForbidden
					}
					return 0
				})
				var err error
				for range 8 {
					f.put("changes", 5000)
					f.provider.with(func() { f.provider.ahead += 20 * day })
					f.round()
					_, err = f.repo.Prune(f.t.Context(), time.Time{}, f.Failover.MayExpire)
				}
				if !repository.IsProviderFault(err) {
					f.t.Errorf("the pruning returned %v, want the provider's refusal", err)
				}
				if packs := f.provider.names("data/"); len(packs) > 5 || !slices.Contains(packs, pack) {
					f.t.Errorf("the packs are %q, want at most 5, including %s", packs, pack)
				}
				if folder == "rounds/" {
					f.wantContents(first, contents)
				}
			})
		})
	}
}

func TestPruningWithAKeyThatMayNotDeleteSendsFewRequests(t *testing.T) {
	withBackup(t, func(f *fixture) {
		var deletes atomic.Int64
		f.provider.reject(func(r *http.Request) int {
			if r.Method != http.MethodDelete {
				return 0
			}
			deletes.Add(1)
			return http.StatusForbidden
		})
		for range 25 {
			f.provider.with(func() { f.provider.ahead += 20 * day })
			f.round()
		}
		deletes.Store(0)
		_, err := f.repo.Prune(f.t.Context(), time.Time{}, f.Failover.MayExpire)
		if !repository.IsProviderFault(err) || deletes.Load() > 16 {
			f.t.Errorf("the pruning returned %v after %d deletes, want a refusal after at most 16", err, deletes.Load())
		}
	})
}
