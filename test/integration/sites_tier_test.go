//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	mover "cairn/server/recovery/offsite/tier"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const (
	coldBucket = "west/" + bucket + "/cold"
	siteDay    = 10 * time.Minute
)

// tiered is a world in which east uses west as its provider.
type tiered struct {
	*sitesWorld
	want map[[2]string][]byte // by key and version
}

func withTier(t *testing.T, nodes int, test func(*tiered)) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSitesWorld(t, seed.Of(t), nodes, func(site string, c *config.Config) {
			if c.LifecycleDay = siteDay; site == "east" {
				c.RestoreTimeMax = time.Second // so that only the provider delays restores
			}
		})
		w.east.awaitReady()
		test(&tiered{w, map[[2]string][]byte{}})
	})
}

func randomBytes(size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(body) // never fails
	return body
}

func (w *tiered) put(key string, class storage.StorageClass, body []byte) string {
	version := w.east.put(key, body, func(in *objects.PutInput) { in.Attributes.StorageClass = string(class) })
	w.want[[2]string{key, version}] = body
	return version
}

func (w *tiered) putParts(key string) {
	parts := [][]byte{bytes.Repeat([]byte("compressible "), 410_000), randomBytes(70_000)}
	w.want[[2]string{key, w.east.putParts(key, nil, parts...)}] = bytes.Join(parts, nil)
}

func (p *place) transition(prefix string, to storage.StorageClass) {
	p.Helper()
	yesterday := time.Now().Truncate(24 * time.Hour).Add(-24 * time.Hour)
	rule := &metapb.LifecycleRule{
		Id: "cold", Filter: &metapb.LifecycleFilter{Prefix: prefix},
		Transitions: []*metapb.LifecycleTransition{{DateMs: yesterday.UnixMilli(), StorageClass: string(to)}},
	}
	cfg := &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{rule}}
	p.must(p.core().Objects.PutBucketLifecycle(p.Context(), harness.Account, bucket, cfg))
}

func (w *tiered) assignBucket(list string) status.MediaPlan {
	w.Helper()
	plan, err := w.east.core().AssignBucket(w.Context(), list, "")
	w.east.must(err)
	return plan
}

func (w *tiered) media(list string, onlyPlan bool) status.MediaPlan {
	w.Helper()
	plan, err := w.east.core().AssignMedia(w.Context(), status.MediaRequest{Assign: list, Plan: onlyPlan})
	w.east.must(err)
	return plan
}

func (w *tiered) until(what string, met func(mover.Status) bool) {
	w.Helper()
	var s mover.Status
	reached := wait.Poll(40*time.Minute, time.Second, func() bool {
		var err error
		s, err = w.east.core().Mover.Status(w.Context())
		return err == nil && met(s)
	})
	if !reached {
		w.Fatalf("got %+v with the failure %+v, want %s", s, s.Failure, what)
	}
}

func (w *tiered) untilOffsite(class storage.StorageClass) {
	w.Helper()
	w.until("all data off-site", func(s mover.Status) bool {
		return s.Classes[class].Offsite > 0 && s.OutBytes == 0 && s.Classes[storage.Standard].Local == 0
	})
}

// waitingGarbage returns how many garbage rows wait for a round.
func (w *tiered) waitingGarbage() (rows int) {
	meta := w.east.core().Meta
	for _, g := range meta.AllRanges() {
		w.east.must(meta.ReadGroup(w.Context(), g.ID, func(v rangestate.Reader) error {
			items, err := v.Garbage(0, 0, 1000)
			for _, it := range items {
				if it.Row.Repository != 0 {
					rows++
				}
			}
			return err
		}))
	}
	return rows
}

func (w *tiered) wantContents() {
	w.Helper()
	for name, want := range w.want {
		if _, got := w.east.get(name[0], name[1]); !bytes.Equal(got, want) {
			w.Errorf("%s has other contents than it was given", name)
		}
	}
}

func (w *tiered) read(key string) error {
	o, err := w.east.core().Objects.GetObject(w.Context(), harness.Account, &objects.GetInput{Bucket: bucket, Key: storage.Key(key)})
	if err != nil {
		return err
	}
	defer o.Close()
	return o.Send(io.Discard)
}

// reject makes the provider fail the requests of a method, or all if that is "", in a folder.
func (w *tiered) reject(method, folder string) {
	w.west.intercept(func(out http.ResponseWriter, r *http.Request) bool {
		rejects := strings.HasPrefix(r.Method, method) && strings.Contains(r.URL.Path, folder)
		if rejects {
			out.WriteHeader(http.StatusServiceUnavailable)
		}
		return rejects
	})
}

func TestAClassMovesToABucketAndComesHome(t *testing.T) {
	withTier(t, 3, func(w *tiered) {
		w.put("direct", storage.GlacierIR, randomBytes(20_000))
		w.put("direct", storage.GlacierIR, randomBytes(300_000))
		w.put("inline", storage.GlacierIR, []byte("small"))
		w.put("by-rule", "", randomBytes(400_000))
		w.putParts("by-rule-in-parts")
		w.east.must(w.east.core().Objects.SetHistory(w.Context(), bucket, 7))
		hidden := w.put("hidden", storage.GlacierIR, randomBytes(30_000))
		w.east.delete("hidden", hidden)
		delete(w.want, [2]string{"hidden", hidden})
		w.east.split("c")

		plan := w.media("GLACIER_IR="+coldBucket, true)
		attached, err := w.east.core().Offsite.Attachments(w.Context())
		if len(plan.Moves) != 1 || plan.Moves[0].Bytes < 350_000 || len(attached)+len(w.west.versions()) > 0 || err != nil {
			w.Fatalf("the plan has the moves %+v and has attached %v (%v), want only an estimate", plan.Moves, attached, err)
		}
		if _, err := w.east.core().AssignMedia(w.Context(), status.MediaRequest{Assign: "GLACIER_IR=" + coldBucket}); err == nil {
			w.Fatal("a bucket was assigned without the permission to export keys")
		}
		first, again := w.assignBucket("GLACIER_IR="+coldBucket), w.assignBucket("GLACIER_IR="+coldBucket)
		if first.Passphrase == "" || !first.Changed || again.Passphrase != "" || again.Changed {
			w.Fatalf("got %+v and %+v, want a passphrase and a change only once", first, again)
		}
		w.east.transition("by-rule", storage.GlacierIR)
		w.untilOffsite(storage.GlacierIR)
		wait.Until(w, time.Hour, "no local copies", func() bool { return w.waitingGarbage() == 0 })
		w.wantContents()

		w.reject("", "")
		if err := w.read("direct"); !errs.Is(err, errs.Unavailable) {
			w.Errorf("a read without the provider returned %v, want Unavailable", err)
		}
		w.west.intercept(nil)

		if plan := w.media("any", false); len(plan.Moves) > 0 {
			w.Fatalf("a medium without a class has begun the moves %+v", plan.Moves)
		}
		if plan := w.media("GLACIER_IR=any", false); len(plan.Moves) != 1 || plan.Moves[0].Reads == 0 || plan.FillPercent == 0 {
			w.Fatalf("got %+v, want a plan with requests and space", plan)
		}
		w.until("all data at home", func(s mover.Status) bool { return s.HomeBytes == 0 })
		w.reject("", "")
		w.wantContents()
	})
}

func TestLocalDataStaysUntilARoundNamesItsCopy(t *testing.T) {
	withTier(t, 1, func(w *tiered) {
		w.reject(http.MethodPut, "/rounds/")
		w.put("a", storage.StandardIA, randomBytes(200_000))
		w.assignBucket("STANDARD_IA=" + coldBucket)
		moved := func() bool {
			s, err := w.east.core().Mover.Status(w.Context())
			return err == nil && s.OutBytes == 0
		}
		if wait.Poll(3*time.Minute, time.Second, moved) {
			w.Fatal("data has moved before the first round")
		}
		w.west.intercept(nil)
		w.untilOffsite(storage.StandardIA)
		wait.Until(w, time.Hour, "no local copies", func() bool { return w.waitingGarbage() == 0 })

		w.reject(http.MethodGet, "/data/")
		w.put("b", storage.StandardIA, randomBytes(200_001))
		w.until("a failure, because the pack cannot be read back", func(s mover.Status) bool { return s.Failure != nil && s.OutBytes > 0 })
		w.reject(http.MethodPut, "/rounds/")
		w.until("the move", func(s mover.Status) bool { return s.Failure == nil && s.OutBytes == 0 })
		if wait.Poll(3*time.Minute, time.Second, func() bool { return w.waitingGarbage() == 0 }) {
			w.Fatal("the local copy was freed without a round")
		}
		w.west.intercept(nil)
		wait.Until(w, time.Hour, "no local copies", func() bool { return w.waitingGarbage() == 0 })
		w.wantContents()
	})
}

func TestALostPackKeepsNoOtherDataFromComingHome(t *testing.T) {
	withTier(t, 1, func(w *tiered) {
		w.assignBucket("STANDARD_IA=" + coldBucket)
		lost := w.put("a", storage.StandardIA, randomBytes(10_000))
		w.untilOffsite(storage.StandardIA)
		w.west.delete((&siteVault{sitesWorld: w.sitesWorld}).lastFile("cold/data/"), "")
		w.put("b", storage.StandardIA, randomBytes(200_000))
		w.untilOffsite(storage.StandardIA)
		w.media("STANDARD_IA=any", false)
		w.until("a failure that names only the lost object", func(s mover.Status) bool {
			return s.HomeBytes < 20_000 && s.Failure != nil && strings.HasPrefix(s.Failure.Why, bucket+"/a:")
		})
		w.east.delete("a", lost)
		w.until("no failure", func(s mover.Status) bool { return s.HomeBytes == 0 && s.Failure == nil })
	})
}

func TestDataMovesOnlyIfItsClassGetsAnotherBucket(t *testing.T) {
	withTier(t, 1, func(w *tiered) {
		w.assignBucket("STANDARD_IA=" + coldBucket + ",GLACIER_IR=" + coldBucket)
		w.put("a", storage.StandardIA, randomBytes(200_000))
		w.untilOffsite(storage.StandardIA)
		w.reject("", "/data/")
		w.east.transition("", storage.GlacierIR)
		w.untilOffsite(storage.GlacierIR)
		w.west.intercept(nil)

		w.assignBucket("GLACIER_IR=" + coldBucket + "er")
		wait.NoError(w, time.Hour, func() error {
			buckets, err := w.east.core().Offsite.Status(w.Context())
			for _, b := range buckets {
				if hasData := b.OnlyBytes > 0; hasData == (b.Location == coldBucket) {
					return fmt.Errorf("%s has %d bytes, want data only in the new bucket", b.Location, b.OnlyBytes)
				}
			}
			return err
		})
		w.reject("", "/cold/")
		w.wantContents()
	})
}

func TestARestoreWaitsForTheArchiveOfTheProvider(t *testing.T) {
	withTier(t, 1, func(w *tiered) {
		w.assignBucket("GLACIER=" + coldBucket)
		w.putParts("a")
		w.east.transition("", storage.Glacier)
		w.untilOffsite(storage.Glacier)
		pack := (&siteVault{sitesWorld: w.sitesWorld}).lastFile("cold/data/")
		w.west.transition("cold/data/", storage.Glacier)
		archived := func() bool {
			o, err := w.west.core().Objects.GetObject(w.Context(), harness.Account, &objects.GetInput{Bucket: bucket, Key: storage.Key(pack)})
			if err == nil {
				o.Close()
			}
			return errs.Is(err, errs.InvalidObjectState)
		}
		wait.Until(w, time.Hour, "an archived pack", archived)

		var requests atomic.Int64
		w.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, "/data/") {
				requests.Add(1)
			}
			return false
		})
		restore := func(days int) {
			ref, request := objects.VersionRef{Bucket: bucket, Key: "a"}, objects.RestoreRequest{Days: days, Tier: rangestate.TierStandard}
			_, err := w.east.core().Objects.RestoreObject(w.Context(), harness.Account, ref, request)
			w.east.must(err)
		}
		restore(1)
		wait.Poll(time.Hour, time.Second, func() bool { return !errs.Is(w.read("a"), errs.InvalidObjectState) })
		if w.wantContents(); requests.Load() > 50 || w.east.core().Retriever.Failure() != nil {
			w.Errorf("the restore took %d requests, with the failure %v", requests.Load(), w.east.core().Retriever.Failure())
		}
		restore(6)
		if wait.Poll(5*siteDay, time.Minute, archived) {
			w.Fatal("the provider has archived the pack during the extended restore")
		}
		wait.Poll(5*siteDay, time.Minute, archived)

		w.media("GLACIER=any", false)
		w.until("a wait for the archive", func(s mover.Status) bool { return s.Failure != nil })
		w.until("all data at home", func(s mover.Status) bool { return s.HomeBytes == 0 && s.Failure == nil })
	})
}
