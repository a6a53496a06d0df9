//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// A replica has the ETag of its source, whatever its parts contain.
func TestVerifyComparesParts(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.putParts("k", nil, testkit.Content(1, 9))
		ctx, east, west := t.Context(), w.east.core().Objects, w.west.core().Objects
		b, err := east.HeadBucket(ctx, harness.Account, bucket)
		w.east.must(err)
		source, err := east.OpenOutgoing(ctx, b.ID, bucket, "k", objects.Newest)
		w.east.must(err)
		source.Close()
		v := &sitepb.Version{Key: []byte("k"), Row: replication.Portable(source.Row), Parts: 1}
		offer, err := west.PutReplica(ctx, harness.Account, bucket, v, nil)
		w.west.must(err)
		part := &sitepb.PartRequest{Key: v.Key, Upload: offer.Upload, Part: &metapb.PartRow{Number: 1, Size: 9, Etag: strings.Repeat("0", 32)}}
		w.west.must(west.PutReplicaPart(ctx, harness.Account, bucket, part, bytes.NewReader(testkit.Content(2, 9))))
		_, err = west.CompleteReplica(ctx, harness.Account, bucket, &sitepb.CompleteRequest{Version: v, Upload: offer.Upload})
		w.west.must(err)

		w.east.replicate(everything(w.west))
		w.east.putParts("intact", nil, testkit.Content(3, 9))
		w.east.drain()
		if report := w.east.verify(w.west); report.Differing != 1 || report.Differences[0].Key != "k" || report.Differences[0].Kind != status.DiffersContent {
			t.Errorf("got %+v, want only the content of k to differ", report)
		}
	})
}

// A change that has found the queue full is kept like a queued one, although its rule is disabled during the walk.
func TestWalkKeepsChangesOfADisabledRule(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		rules := func(disabled bool) *metapb.ReplicationConfig {
			return &metapb.ReplicationConfig{QueueMax: 2, Rules: []*metapb.ReplicationRule{
				{Id: "a", Priority: 1, Site: w.west.name, Bucket: bucket, Filter: &metapb.LifecycleFilter{Prefix: "a"}},
				{Id: "b", Priority: 2, Site: w.west.name, Bucket: bucket, Filter: &metapb.LifecycleFilter{Prefix: "b"}, Disabled: disabled},
			}}
		}
		w.east.replicate(rules(false))
		w.east.drain()
		w.setLink(netsim.Rule{Partition: true})
		for i := range 4 {
			w.east.put(fmt.Sprint("a", i), nil)
		}
		w.east.put("b", nil)
		w.east.must(w.east.core().Objects.PutBucketReplication(t.Context(), harness.Account, bucket, rules(true)))
		w.setLink()
		time.Sleep(time.Minute)
		w.east.replicate(rules(false))
		w.east.drain()
		w.equal()
	})
}

// A proof is void if the destination may have lost something since it began.
func TestProofEndsWithTheDestinationsBucket(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.east.drain()
		ctx, s := t.Context(), w.east.core().Replication
		proof, err := s.Prove(ctx, bucket, "west/"+bucket)
		w.east.must(err)
		b, err := w.east.core().Objects.HeadBucket(ctx, harness.Account, bucket)
		w.east.must(err)
		row := &metapb.SysBucket{Id: uint64(b.ID), Name: bucket, Replication: everything(w.west)}
		if stable, err := proof.Stable(ctx, row); !stable || err != nil {
			t.Fatalf("Stable = %t, %v, want true", stable, err)
		}
		w.west.must(w.west.core().Objects.DeleteBucket(ctx, harness.Account, bucket))
		_, err = harness.MakeBucket(ctx, w.west.core(), bucket)
		w.west.must(err)
		if stable, err := proof.Stable(ctx, row); stable || err != nil {
			t.Fatalf("Stable = %t, %v, want false", stable, err)
		}
	})
}

// The keys of a plan are found across pages, and pages that are equal hide none.
func TestMergePlanOfSeveralPagesFindsEveryKey(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		var writers sync.WaitGroup
		for n := range 21 {
			writers.Go(func() {
				for i := range 100 {
					w.east.put(fmt.Sprintf("k%04d", 100*n+i), nil)
				}
			})
		}
		writers.Wait()
		w.east.drain()
		w.east.must(w.east.core().Objects.PutBucketReplication(t.Context(), harness.Account, bucket, nil))
		for _, key := range []string{"k0999", "k2099"} { // the two versions of the first one are on different pages
			w.east.put(key, testkit.Content(1, 1))
		}
		w.west.put("only there", nil)
		plan, err := w.east.core().Replication.PlanRule(t.Context(), harness.Account, bucket, "west/"+bucket, "")
		if w.east.must(err); plan.Changed != 2 || plan.Lost != 0 || plan.Keys[0].Key != "k0999" || plan.Keys[1].Key != "k2099" {
			t.Errorf("got %+v, want k0999 and k2099 changed and nothing lost", plan)
		}
	})
}

func TestWorkersShowAFailedMonthlyComparisonUntilItsRetry(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.east.put("k", nil)
		w.east.drain()
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			compares := r.URL.Query().Get("replica") == sitepb.CallCompare
			if compares {
				rw.WriteHeader(http.StatusForbidden)
			}
			return compares
		})
		for _, p := range []*place{w.east, w.west} {
			p.ahead.Store(int64(31 * 24 * time.Hour))
			p.s3Ahead.Store(p.ahead.Load())
		}
		for round := range 2 { // the second one compares nothing
			time.Sleep(11 * time.Minute)
			all := w.east.core().Workers(t.Context())
			got := all[slices.IndexFunc(all, func(w status.Worker) bool { return w.Name == "monthly comparison" })]
			if got.State != "failing" || got.LastError == "" {
				rules, err := w.east.core().Replication.Overview(t.Context())
				t.Fatalf("round %d: got %+v, want the state failing and an error; replication: %+v, %v", round, got, rules, err)
			}
		}
	})
}
