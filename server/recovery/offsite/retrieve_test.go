package offsite_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// archive moves the files that begin with a prefix to an archive class.
func (f *fixture) archive(cloud *provider.Server, prefix, class string) {
	for _, name := range f.provider.names(prefix) {
		cloud.Archive("backup", name, class)
	}
}

func denyRetrievals(r *http.Request) *provider.Refusal {
	if r.URL.Query().Has("restore") {
		return &provider.Refusal{Status: http.StatusForbidden, Code: "AccessDenied", Message: "No retrievals."}
	}
	return nil
}

func TestRetrievalIsRequestedOnce(t *testing.T) {
	for _, class := range []string{provider.DeepArchive, provider.IntelligentTiering} {
		t.Run(class, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.put("key", 5000)
				name := f.round().Name
				refs, cloud := f.offsiteChunksOf(name, "key"), f.provider.behaveLike(provider.AWS(), nil)
				cloud.SetRetrievalTime(time.Minute)
				f.archive(cloud, "data/", class)
				for range 3 {
					if err := f.Offsite.Read(f.t.Context(), io.Discard, refs, 0, 5000); !errors.Is(err, repository.ErrArchived) {
						f.t.Fatalf("a read got %v, want ErrArchived", err)
					}
					if ready, err := f.Offsite.Retrieve(f.t.Context(), refs, 7, "Standard"); ready || err != nil {
						f.t.Fatalf("a retrieval got %t and %v, want it to wait", ready, err)
					}
				}
				time.Sleep(time.Minute)
				if ready, err := f.Offsite.Retrieve(f.t.Context(), refs, 7, "Standard"); !ready || err != nil || cloud.Retrievals() != 1 {
					f.t.Errorf("a retrieval got %t and %v after %d requests, want success after one", ready, err, cloud.Retrievals())
				}
				f.wantContents(name, f.want)
				ready, err := f.Offsite.Retrieve(f.t.Context(), refs, 30, "Standard")
				if extended := cloud.Retrievals() == 2; !ready || err != nil || extended != (class == provider.DeepArchive) {
					f.t.Errorf("a longer retrieval got %t and %v after %d requests", ready, err, cloud.Retrievals())
				}
			})
		})
	}
}

func TestRefusedRetrievalIsNoOutage(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		refs, cloud := f.offsiteChunksOf(f.round().Name, "key"), f.provider.behaveLike(provider.AWS(), nil)
		f.archive(cloud, "data/", provider.Glacier)
		cloud.SetFault(denyRetrievals)
		err := f.Offsite.Read(f.t.Context(), io.Discard, refs, 0, 5000)
		if !repository.IsFileFault(err) || repository.IsProviderFault(err) || errors.Is(err, repository.ErrArchived) {
			f.t.Errorf("got %v, want a fault of the file that promises no retrieval", err)
		}
		if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "No retrievals") {
			f.t.Errorf("got %v, want Unavailable with the provider's reason", err)
		}
	})
}

func TestArchivedKeyFileOrManifestIsNoMissingBackup(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const passphrase = "a passphrase for this test"
		name := f.round().Name
		_, err := f.Offsite.Attach(f.t.Context(), f.repo.Location, passphrase)
		f.must(err)
		cloud := f.provider.behaveLike(provider.AWS(), nil)
		cloud.SetRetrievalTime(time.Minute)
		f.archive(cloud, "", provider.Glacier)
		open := func() []error {
			_, _, keyErr := f.repo.Open(f.t.Context(), passphrase)
			_, manifestErr := f.repo.Manifest(f.t.Context(), name)
			return []error{keyErr, manifestErr}
		}
		for _, err := range open() {
			if !errors.Is(err, repository.ErrArchived) || !strings.Contains(err.Error(), "retrieval has started") {
				f.t.Errorf("got %v, want an error that announces the retrieval", err)
			}
		}
		time.Sleep(time.Minute)
		f.must(errors.Join(open()...))

		f.archive(cloud, "keys/", provider.Glacier)
		f.round()
		if keys := f.provider.names("keys/"); len(keys) != 4 {
			f.t.Errorf("the key files are %q, want two readable ones besides the two in the archive", keys)
		}
	})
}

func TestMovesThatWaitForRetrievalsSendFewRequests(t *testing.T) {
	tier.CI(t)
	withBackup(t, func(f *fixture) {
		const packs = 150
		cold := f.assign("cold")
		for i := range packs { // one for each pass
			f.putCold(fmt.Sprintf("%03d", i))
			wait.Until(f.t, time.Hour, "another pack", func() bool { return len(f.provider.names("cold/data/")) > i })
		}
		cold.until("the data", hasData)
		f.must(f.Offsite.StopBackup(f.t.Context()))
		cloud := f.provider.behaveLike(provider.AWS(), nil)
		cloud.SetRetrievalTime(time.Hour)
		f.archive(cloud, "cold/data/", provider.DeepArchive)
		var requests atomic.Int64
		cloud.SetFault(func(r *http.Request) *provider.Refusal {
			if strings.Contains(r.URL.Path, "/cold/data/") {
				requests.Add(1)
			}
			return nil
		})
		_, err := f.AssignMedia(f.t.Context(), status.MediaRequest{Assign: "STANDARD_IA=any"})
		f.must(err)
		time.Sleep(55 * time.Minute)
		f.t.Logf("%d requests for %d packs", requests.Load(), packs)
		if cloud.Retrievals() != packs || requests.Load() > 12*packs {
			f.t.Errorf("%d packs got %d requests, of which %d were retrievals", packs, requests.Load(), cloud.Retrievals())
		}
		wait.Until(f.t, time.Hour, "the last object on the drives", func() bool { return len(f.chunksOf(fmt.Sprint(packs-1))) > 0 })
	})
}
