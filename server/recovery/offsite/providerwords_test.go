package offsite_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/wait"
)

func TestErrorsHaveTheReasonOfTheProvider(t *testing.T) {
	const reason = "the storage cap is exceeded"
	deny := func(w http.ResponseWriter, status int, code string) {
		http.Error(w, "<Error><Code>"+code+"</Code><Message>"+reason+".</Message></Error>", status)
	}
	for name, serve := range map[string]http.HandlerFunc{
		"denied": func(w http.ResponseWriter, _ *http.Request) { deny(w, http.StatusForbidden, "AccessDenied") },
		"full":   func(w http.ResponseWriter, _ *http.Request) { deny(w, http.StatusInsufficientStorage, "StorageFull") },
		"not created": func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				deny(w, http.StatusBadRequest, "TooManyBuckets")
			} else {
				http.Error(w, "<Error><Code>NoSuchBucket</Code></Error>", http.StatusNotFound)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withIdleBackup(t, false, func(f *fixture) {
				f.provider.with(func() {
					f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
						serve(w, r)
						return true
					}
				})
				err := f.repo.Ensure(f.t.Context())
				if err == nil || !strings.Contains(err.Error(), reason) || strings.Contains(err.Error()+".", "..") {
					f.t.Errorf("got %v, want an error with %q, which another sentence can follow", err, reason)
				}
			})
		})
	}
}

func TestCapsOfBackblazeAreNamed(t *testing.T) {
	withBackup(t, func(f *fixture) {
		cloud := f.provider.behaveLike(provider.Backblaze(), nil)
		cloud.SetCaps(provider.Caps{Uploads: 1000})
		f.put("key", 5000)
		_, err := f.Offsite.RequestRound(f.t.Context(), f.repo.Key.ID)
		f.must(err)
		wait.Until(f.t, time.Hour, "a warning that names the cap", func() bool {
			return strings.Contains(strings.Join(f.Status(f.t.Context()).Warnings, " "), "storage cap exceeded. If")
		})
		cloud.SetCaps(provider.Caps{})
		refs := f.offsiteChunksOf(f.round().Name, "key")
		cloud.SetCaps(provider.Caps{Downloads: 1})
		_ = f.Offsite.Read(f.t.Context(), io.Discard, refs, 0, 5000) // reaches the cap
		if err := f.Offsite.Read(f.t.Context(), io.Discard, refs, 0, 5000); err == nil || !strings.Contains(err.Error(), "download cap") {
			f.t.Errorf("got %v, want an error that names the cap", err)
		}
	})
}

func TestBucketLockOfCloudflareKeepsOnlyYoungFiles(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.provider.behaveLike(provider.Cloudflare(), nil).Lock("backup", 90*day)
		f.put("old", 5000)
		f.round()
		dead := f.provider.names("data/")[0]
		f.delete("old")
		for _, days := range []time.Duration{5, 45, 90, 1, 59} {
			f.provider.with(func() { f.provider.ahead += days * day })
			f.round()
		}
		_, err := f.repo.Prune(f.t.Context(), time.Time{}, f.Failover.MayExpire)
		if err == nil || !strings.Contains(err.Error(), "locked by the bucket policy") || len(f.provider.names(dead)) > 0 {
			f.t.Errorf("the pruning returned %v, and has left %q; want the lock as its reason, and no old pack", err, f.provider.names(dead))
		}
	})
}

func TestDataStaysOnTheDrivesWhileTheProviderAnnouncesItsExpiry(t *testing.T) {
	withBackup(t, func(f *fixture) {
		announce := func(expiry string) {
			f.provider.with(func() {
				f.provider.serves = func(w http.ResponseWriter, _ *http.Request) bool {
					w.Header().Set("X-Amz-Expiration", expiry)
					return false
				}
			})
		}
		announce(`expiry-date="Fri, 21 Dec 2040 00:00:00 GMT", rule-id="clean-up"`)
		cold := f.assign("cold")
		f.putCold("key")
		wait.Until(f.t, time.Hour, "a warning that names the rule", func() bool {
			return strings.Contains(strings.Join(f.Status(f.t.Context()).Warnings, " "), "clean-up")
		})
		if len(f.chunksOf("key")) == 0 {
			f.t.Fatal("the object has left the drives")
		}
		announce("NotImplemented")
		cold.until("the data, once the rule is gone", hasData)
	})
}

func TestDataLeavesATierThatAcceptsNoMore(t *testing.T) {
	withBackup(t, func(f *fixture) {
		old := f.assign("old")
		_, err := f.AssignBucket(f.t.Context(), "GLACIER_IR=cloud/backup/old", "")
		f.must(err)
		f.putCold("leaves")
		old.until("the data", hasData)
		f.rejectPuts("/old/data/")
		f.must(f.bucket.PutInClass(f.t.Context(), "arrives", storage.GlacierIR, make([]byte, 5000)))
		f.assign("new").until("the data of the other class", hasData)
	})
}
