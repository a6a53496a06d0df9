//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// small runs a test on two sites of one node each.
func small(t *testing.T, test func(t *testing.T, w *sitesWorld)) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) { test(t, newSitesWorld(t, 1, 1)) })
}

func encrypted(in *objects.PutInput) {
	in.Encryption = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}
}

func (p *place) wantStatus(key, version string, want metapb.ReplicationStatus) {
	p.Helper()
	o, err := p.head(key, version)
	if p.must(err); o.Replication != want {
		p.Fatalf("%s: %s is %v, want %v", p.name, key, o.Replication, want)
	}
}

// Every kind of version arrives with all that clients can see of it, whether it is older than the rule or newer.
func TestEveryKindOfVersionArrives(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		for _, p := range []*place{w.east, w.west} {
			p.must(p.core().Objects.PutBucketLock(t.Context(), harness.Account, bucket, objects.LockConfig{}))
		}
		fill := func(prefix string) {
			for i, size := range []int{0, 7, 3000, 300_000, 1_100_000} {
				w.east.put(fmt.Sprint(prefix, "plain"), testkit.Content(uint64(i), size))
				w.east.put(fmt.Sprint(prefix, "a b+ü//../", i), testkit.Content(uint64(i), size), encrypted, func(in *objects.PutInput) {
					in.Attributes = &metapb.Attributes{
						ContentType: "text/plain", User: []*metapb.KV{{Name: "who", Value: "me"}}, Tags: []*metapb.KV{{Name: "a", Value: "b"}}, StorageClass: "STANDARD_IA",
						LockMode: "COMPLIANCE", LockUntilMs: time.Now().Add(time.Hour).UnixMilli(),
					}
				})
			}
			w.east.delete(prefix+"plain", "")
			w.east.delete(prefix+"gone", w.east.put(prefix+"gone", nil))
			w.east.tag(prefix+"parts", w.east.putParts(prefix+"parts", &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}, testkit.Content(1, 5<<20), testkit.Content(2, 9)), "x")
		}
		fill("old/")
		w.east.wantStatus("old/parts", "", metapb.ReplicationStatus_NOT_REPLICATED)
		w.east.replicate(everything(w.west))
		fill("new/")
		if s := w.east.drain(); s.CompleteUntil.IsZero() || s.LagSeconds != 0 || s.PendingBytes != 0 {
			t.Errorf("got %+v, want it complete, without lag or pending bytes", s)
		}
		w.equal()
		for _, key := range []string{"old/parts", "new/parts", "new/a b+ü//../3"} {
			w.east.wantStatus(key, "", metapb.ReplicationStatus_COMPLETED)
			w.west.wantStatus(key, "", metapb.ReplicationStatus_REPLICA)
			if o, _ := w.west.head(key, ""); o.Attributes.GetEncryption().GetMode() != metapb.Encryption_SSE_S3 {
				t.Errorf("the replica of %s is not encrypted", key)
			}
		}
		uploads, err := w.west.core().Objects.ListUploads(t.Context(), harness.Account, &objects.ListUploadsInput{Bucket: bucket, Max: 10})
		if w.west.must(err); len(uploads.Uploads) > 0 {
			t.Errorf("uploads are left: %v", uploads.Uploads)
		}
	})
}

// The status shows an outage with its cause and its lag, and writes do not wait for it.
func TestOutageIsReportedAndDelaysNoWrite(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.east.drain()
		w.setLink(netsim.Rule{BlackHole: true})
		cut := time.Now()
		w.east.put("k", testkit.Content(1, 5000))
		if took := time.Since(cut); took > time.Second {
			t.Errorf("a write took %v", took)
		}
		time.Sleep(3 * time.Minute)
		w.east.wantStatus("k", "", metapb.ReplicationStatus_PENDING)
		if s := w.east.status(); s.Pending != 1 || s.PendingBytes != 5000 || s.LagSeconds < 179 || s.CompleteUntil.After(cut.Add(time.Second)) || s.Error == "" || s.Failed != 0 {
			t.Errorf("got %+v, want an error, and one change of 5000 bytes pending since the outage began", s)
		}
		w.setLink()
		w.east.drain()

		// Credentials that no longer work are noticed even while there is nothing to send.
		w.west.mu.Lock()
		w.west.secret = "another secret"
		w.west.mu.Unlock()
		w.east.until("rejected", func(s status.Replication) bool { return strings.Contains(s.Error, "SignatureDoesNotMatch") })
		w.east.put("k", nil)
		w.east.register(w.west, 0)
		w.east.drain()
		w.equal()
	})
}

// A version that cannot be sent is reported and retried, and holds up no other.
func TestFailuresStayAlone(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		var poisoned atomic.Bool
		poisoned.Store(true)
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if poisoned.Load() && bytes.Contains(body, []byte("poison")) {
				rw.WriteHeader(http.StatusInternalServerError)
				return true
			}
			return false
		})
		secret := w.east.put("customer", testkit.Content(1, 5000), func(in *objects.PutInput) {
			in.Encryption = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: &objects.CustomerKey{1}}
		})
		for _, key := range []string{"before", "poison", "after"} {
			w.east.put(key, nil)
		}
		s := w.east.until("failed", func(s status.Replication) bool { return s.Failed == 2 && s.Pending == 0 && s.Sent == 2 })
		if s.Failures[0].Key != "customer" || !strings.Contains(s.Failures[0].Error, "SSE-C") || s.Failures[1].Key != "poison" || s.LagSeconds == 0 {
			t.Errorf("got %+v, want a lag and failures of the keys customer (for SSE-C) and poison", s)
		}
		w.east.wantStatus("poison", "", metapb.ReplicationStatus_FAILED)
		w.west.wantStatus("after", "", metapb.ReplicationStatus_REPLICA)
		poisoned.Store(false)
		w.east.delete("customer", secret)
		w.east.drain()
		w.equal()
	})
}

// Verify finds every kind of difference, wherever it is in a page, and a resynchronization removes those that it may.
func TestVerifyFindsDifferences(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		ids := map[string]string{}
		for i := range 2100 {
			key := fmt.Sprintf("key-%04d", i)
			ids[key] = w.east.put(key, nil)
		}
		w.east.replicate(everything(w.west))
		w.east.drain()
		w.east.split("key-1500")
		w.west.split("key-0700")
		if report := w.east.verify(w.west); !report.Equal || report.Compared != 2100 {
			t.Fatalf("got %+v, want 2100 equal versions", report)
		}
		w.east.replicate(nil)
		w.west.put("a", nil)
		w.west.delete("key-0000", ids["key-0000"])
		w.west.tag("key-0999", ids["key-0999"], "there")
		w.east.tag("key-1000", ids["key-1000"], "here")
		w.east.put("key-1500", nil)
		w.east.delete("key-2099", ids["key-2099"])
		w.west.delete("zz", "")
		cfg := everything(w.west)
		cfg.Rules[0].Existing = nil
		w.east.replicate(cfg)
		want := func(kinds ...string) {
			t.Helper()
			report := w.east.verify(w.west)
			var got []string
			for _, d := range report.Differences {
				got = append(got, d.Key+" "+d.Kind)
			}
			if slices.Sort(got); !slices.Equal(got, kinds) || report.Equal || report.Differing != uint64(len(kinds)) {
				t.Fatalf("found %q, want %q: %+v", got, kinds, report)
			}
		}
		want("a extra", "key-0000 deleted", "key-0999 properties", "key-1000 properties", "key-1500 missing", "key-2099 not-deleted", "zz extra")
		w.east.must(w.east.core().Replication.Resync(t.Context(), bucket, "west/"+bucket, true))
		if s := w.east.drain(); s.Sent > 5 {
			t.Errorf("%d changes were sent for four differences", s.Sent)
		}
		want("a extra", "key-0000 deleted", "key-0999 properties", "zz extra") // what the destination did is never undone
	})
}

// A destination that has lost its bucket gets everything again, including what it had written itself.
func TestDestinationStartsAgain(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.west.replicate(everything(w.east))
		w.east.put("from east", testkit.Content(1, 5000))
		w.west.put("from west", testkit.Content(2, 5000))
		w.east.drain()
		w.west.drain()
		w.setLink(netsim.Rule{Partition: true})
		s := w.west.core().Objects
		w.west.must(s.PutBucketReplication(t.Context(), harness.Account, bucket, nil))
		for _, v := range w.west.versions() {
			w.west.delete(string(v.Key), v.VersionID)
		}
		w.west.must(s.DeleteBucket(t.Context(), harness.Account, bucket))
		_, err := harness.MakeBucket(t.Context(), w.west.core(), bucket)
		w.west.must(err)
		w.setLink()
		w.east.until("reported", func(s status.Replication) bool { return strings.Contains(s.Error, "versioning") })
		w.west.must(s.PutBucketVersioning(t.Context(), harness.Account, bucket, true))
		w.east.drain()
		if w.equal(); len(w.west.versions()) != 2 {
			t.Fatalf("the west has %q, want two versions", w.west.view())
		}
	})
}

// countingBody counts the bytes of requests as they arrive.
type countingBody struct {
	io.ReadCloser
	n *atomic.Int64
}

func (b countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.n.Add(int64(n))
	return n, err
}

func (p *place) countBytes() *atomic.Int64 {
	var n atomic.Int64
	p.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		r.Body = countingBody{r.Body, &n}
		return false
	})
	return &n
}

// The limit holds for the store as a whole, and small objects pass large ones. Once the removal of the rule is
// acknowledged, not one more byte is sent.
func TestRateLimitHoldsAndRemovedRuleSendsNothing(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const limit = 100_000
		w := newSitesWorld(t, 1, 3)
		for _, key := range []string{"b", "c", "d"} {
			wait.Until(t, 10*time.Minute, "a range is split at "+key, func() bool { return w.east.split(key) })
		}
		w.east.killLeader(rand.New(rand.NewPCG(1, 1))) // which spreads the leaders over the nodes
		w.east.awaitReady()
		w.east.register(w.west, limit)
		w.east.replicate(everything(w.west))
		w.east.drain()
		received := w.west.countBytes()
		for _, key := range []string{"a", "b", "c", "d"} {
			w.east.put(key, testkit.Content(1, 4<<20))
		}
		time.Sleep(5 * time.Second)
		before := received.Load()
		w.east.put("a small one", testkit.Content(2, 2000))
		time.Sleep(3 * time.Second)
		w.west.wantStatus("a small one", "", metapb.ReplicationStatus_REPLICA)
		time.Sleep(27 * time.Second)
		if rate := (received.Load() - before) / 30; rate < limit*0.9 || rate > limit*1.1 {
			t.Errorf("%d bytes per second, with a limit of %d", rate, limit)
		}

		w.east.replicate(nil)
		before = received.Load()
		w.east.put("later", nil)
		time.Sleep(3 * time.Minute)
		if n := received.Load() - before; n != 0 || len(w.west.versions()) != 1 {
			t.Errorf("%d bytes arrived after the rule was removed; versions: %d", n, len(w.west.versions()))
		}
	})
}

// An interrupted multipart object continues with the parts that are missing.
func TestPartsAreNotSentAgain(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		var parts, completes atomic.Int64
		w.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			switch r.URL.Query().Get("replica") {
			case "part":
				parts.Add(1)
			case "complete":
				if completes.Add(1) < 3 {
					panic(http.ErrAbortHandler)
				}
			}
			return false
		})
		w.east.putParts("k", nil, testkit.Content(1, storage.PartBytesMin), testkit.Content(2, 10))
		w.east.drain()
		if w.equal(); parts.Load() != 2 || completes.Load() != 3 {
			t.Errorf("%d parts and %d completions were sent", parts.Load(), completes.Load())
		}
	})
}

func TestRulesAreTested(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		rejected := func(cfg *metapb.ReplicationConfig, why string) {
			t.Helper()
			if err := w.east.core().Replication.CheckRules(t.Context(), bucket, cfg); !errs.Is(err, errs.InvalidArgument) || !strings.Contains(err.Error(), why) {
				t.Errorf("%v, want %q", err, why)
			}
		}
		rejected(everything(w.east), "no site has this name")
		w.east.register(w.east, 0)
		rejected(everything(w.east), "this same store")
		cfg := everything(w.west)
		cfg.Rules[0].Bucket = "other"
		rejected(cfg, "NoSuchBucket")
		_, err := harness.MakeBucket(t.Context(), w.west.core(), "other")
		w.west.must(err)
		rejected(cfg, "versioning")
		w.east.must(w.east.core().Objects.PutBucketLock(t.Context(), harness.Account, bucket, objects.LockConfig{}))
		rejected(everything(w.west), "object lock")
	})
}

// A sender that cannot learn of the removal of its rule has stopped when the removal is acknowledged.
func TestRemovalAtANodeThatIsCutOff(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := newSitesWorld(t, 1, 3)
		w.east.register(w.west, site.BytesPerSecondMin)
		w.east.replicate(everything(w.west))
		w.east.drain()
		received := w.west.countBytes()
		w.east.put("k", testkit.Content(1, 1<<20)) // it is in the sender's memory for a minute
		time.Sleep(3 * time.Second)
		wait.Until(t, 20*time.Second, "the first bytes arrive", func() bool { return received.Load() > 0 })
		nodes := w.east.cluster.Nodes
		leader := slices.IndexFunc(nodes, leadsARange)
		w.east.cluster.CutNode(nodes[leader], true)
		other := nodes[(leader+1)%len(nodes)].Process().(cores.Node).Core
		wait.NoError(t, 10*time.Minute, func() error {
			return other.Objects.PutBucketReplication(t.Context(), harness.Account, bucket, nil)
		})
		before := received.Load()
		time.Sleep(20 * time.Second)
		if n := received.Load() - before; n != 0 || before == 0 {
			t.Errorf("%d bytes arrived before the rule was removed, and %d afterwards", before, n)
		}
		w.east.cluster.Heal()
	})
}

// A destination that is full is reported as a whole. Its changes stay pending instead of failing one by one.
func TestFullDestinationKeepsChangesPending(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
			if r.URL.Query().Get("replica") != "put" {
				return false
			}
			rw.WriteHeader(http.StatusInsufficientStorage)
			return true
		})
		w.east.put("k", nil)
		time.Sleep(2 * time.Minute) // the change must not fail
		w.east.until("reported", func(s status.Replication) bool { return s.Error != "" })
		if s := w.east.status(); s.Pending != 1 || s.Failed != 0 || !strings.Contains(s.Error, "507") {
			t.Errorf("got %+v, want one pending change, no failed one, and the error 507", s)
		}
		w.west.intercept(nil)
		w.east.drain()
		w.equal()
	})
}

// A rule that begins to replicate deletions of versions leaves what was deleted before at the destination.
func TestEarlierDeletionsAreNotRepeated(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		backup := everything(w.west)
		backup.Rules[0].VersionDeletes = nil
		w.east.replicate(backup)
		id := w.east.put("k", nil)
		w.east.drain()
		w.east.delete("k", id)
		w.east.replicate(everything(w.west))
		w.east.drain()
		w.west.wantStatus("k", id, metapb.ReplicationStatus_REPLICA)
	})
}

// Only a policy that names the actions of replication grants them, and deletions of versions need their own.
func TestReplicationNeedsItsOwnActions(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		version := &metapb.ObjectRow{Seq: 1, Nonce: 1, ModifiedMs: 1, Etag: "00"}
		tombstone := &metapb.ObjectRow{Seq: 1, Nonce: 1, ModifiedMs: 1, RemovedMs: 1}
		for _, c := range []struct {
			actions string
			row     *metapb.ObjectRow
			allowed bool
		}{
			{`"*"`, version, false}, {`"s3:*"`, version, false}, {`"s3:Rep*"`, version, false}, {`"s3:ReplicateDelete"`, version, false},
			{`"s3:ReplicateObject"`, version, true}, {`"s3:Replicate*"`, version, true},
			{`"s3:Replicate*"`, tombstone, false}, {`["s3:ReplicateDelete", "s3:*"]`, tombstone, true},
		} {
			parse := func(actions string) *policy.Policy {
				p, err := policy.ParseIdentity([]byte(`{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": ` + actions + `, "Resource": "*"}}`))
				w.west.must(err)
				return p
			}
			acct := harness.Account
			acct.Identity = &policy.Identity{Account: acct.ID, ARN: "arn:aws:iam::1:user/u", Policies: []*policy.Policy{parse(c.actions)}, Boundary: parse(`"s3:*"`)}
			_, err := w.west.core().Objects.PutReplica(t.Context(), acct, bucket, &sitepb.Version{Key: []byte("k"), Row: c.row}, nil)
			if c.allowed && err != nil || !c.allowed && !errs.Is(err, errs.AccessDenied) {
				t.Errorf("%s, removed %v: %v", c.actions, c.row.RemovedMs != 0, err)
			}
		}
	})
}
