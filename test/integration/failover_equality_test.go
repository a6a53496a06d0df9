//go:build integration

package integration

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// erase permanently deletes the newest version of a key.
func (c siteClient) erase(bucket, key string) {
	c.Helper()
	c.do("DELETE "+bucket+"/"+key+"?versionId="+c.ids(bucket, key)[0], "")
}

// advisesNoDelete checks that a command fails with the parts, and does not tell the operator to delete anything.
func (s *failoverSite) advisesNoDelete(line string, parts ...string) {
	s.Helper()
	out, err := s.run(line)
	if testkit.Must(s.T, says(out, parts...)); err == nil || regexp.MustCompile(`\bdelete (it|that|the|these)\b`).MatchString(out) {
		s.Fatalf("cairn %s: %s", line, out)
	}
}

// stoppedFor runs fn, and returns for how long neither site has accepted writes to a key meanwhile.
func (w *world) stoppedFor(path string, fn func()) (longest time.Duration) {
	done := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for last, ending := time.Now(), false; !ending; time.Sleep(20 * time.Millisecond) {
			select {
			case <-done:
				ending = true
			default:
			}
			_, err := w.west.root.try("PUT "+path, "")
			if err != nil {
				_, err = w.east.root.try("PUT "+path, "")
			}
			if err == nil {
				last = time.Now()
			}
			longest = max(longest, time.Since(last))
		}
	})
	func() {
		defer writer.Wait()
		defer close(done)
		fn()
	}()
	return longest
}

// The steps of the manual in their order: one-way replication without deletes, whole stores, planned failover.
func TestFailoverRefusesUnequalBuckets(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/erased", "deleted for good")
		w.west.root.do("PUT docs/kept", "still needed")
		w.west.drain()
		w.west.root.erase("docs", "erased")
		w.east.root.erase("docs", "kept")
		w.west.do("replication mirror east --yes")
		w.west.drain()
		if stopped := w.stoppedFor("docs/busy", func() {
			w.west.fails("replication failover --to east --yes", "nothing was changed", "deleted: 1", "not-deleted: 1", "--allow-differences")
		}); stopped > 0 {
			w.Errorf("writes were stopped for %s", stopped)
		}
		w.west.advisesNoDelete("replication verify", "only copy", "last copy")
		w.west.do("replication failover --to east --yes --allow-differences", "are not compared", "site east is the primary")
	})
}

func TestFailoverRefusesASecondaryThatWentBackInTime(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		revert := w.east.snapshot()
		w.west.root.do("PUT docs/lock", "first holder", "If-None-Match", "*")
		w.west.drain()
		revert()
		if _, err := w.west.run("replication failover --to east --yes"); err != nil { // unless the west has noticed in time
			w.west.do("replication resync docs")
			w.west.drain()
			w.west.do("replication failover --to east --yes")
		}
		testkit.Must(w.T, says(w.east.root.do("GET docs/lock", ""), "first holder"))
	})
}

// A rule of 'replication add' leaves out SSE-KMS, so the queues do not cover what happens during the comparison.
func TestFailoverNoticesChangesThatNoRuleSends(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		backlog(w.west, w.east, "docs/large", "x") // the move waits for it after the comparison
		var writer sync.WaitGroup
		writer.Go(func() {
			time.Sleep(5 * time.Second)
			w.west.root.do("PUT docs/secret", "", "x-amz-server-side-encryption", "aws:kms")
		})
		w.west.fails("replication failover docs --to east --yes --timeout 2m", "cancelled", "rules do not replicate")
		writer.Wait()
		w.west.fails("replication failover docs --to east --yes", "nothing was changed", "omitted: 1")
	})
}

func TestFailoverRefusesAnImport(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		old := w.third("old")
		old.root.makeBucket("docs")
		for i := range 5 {
			old.root.do(fmt.Sprint("PUT docs/k", i), strings.Repeat("x", 200<<10))
		}
		w.west.do("replication mirror east --enable-versioning --yes")
		w.west.do("import start --no-users --bandwidth 20KB/s " + old.keyFlags())
		w.west.shows("replication status", "importing (")
		w.west.fails("replication status --wait --timeout 2s", "have not arrived")
		w.west.fails("replication failover --to east --yes --allow-differences", "is being imported")
		w.west.do("replication resync docs") // finds versions without data, which must not count as failed
		time.Sleep(3 * time.Second)
		if out := w.west.do("replication status"); strings.Contains(out, "FAILED") {
			w.Errorf("want no FAILED in the replication status:\n%s", out)
		}
		w.west.drain()
		w.west.do("replication verify", "are equal: 5 versions")
	})
}

func TestFailoverChecksKMSKeys(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		key := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}`).FindString(w.west.do("keys create --alias pay"))
		w.west.root.do("PUT docs?encryption", strings.Replace(bucketSettings("docs")[7][1], "</SSEAlgorithm>",
			"</SSEAlgorithm><KMSMasterKeyID>"+key+"</KMSMasterKeyID>", 1))
		w.east.shows("keys list", key)
		w.east.do("keys disable " + key)
		w.west.do("replication status", key, "cannot be used at site east")
		w.west.condition("replication-store", true)
		w.west.fails("replication verify", key)
		w.west.do("replication failover --to east --plan", key)
		w.west.fails("replication failover --to east --yes", "nothing was changed", key)

		w.east.do("keys enable " + key)
		w.west.drain()
		w.west.do("replication failover --to east --yes")
		w.east.root.do("PUT docs/k", "")
	})
}

// The comparison precedes the stop, so a bucket with more pages does not stop writes for longer.
func TestFailoverStopsWritesOnlyForTheLastChanges(t *testing.T) {
	tier.Release(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		move := func(from, to *failoverSite) (stopped, total time.Duration) {
			from.drain()
			w.link(netsim.Rule{Latency: netsim.Duration(100 * time.Millisecond)})
			defer w.link()
			began := time.Now()
			stopped = w.stoppedFor("docs/busy", func() { from.do("replication failover --yes --to " + to.name) })
			return stopped, time.Since(began)
		}
		var empty time.Duration // the longest of several, because it varies by a second even without objects
		for range 6 {
			there, _ := move(w.west, w.east)
			back, _ := move(w.east, w.west)
			empty = max(empty, there, back)
		}
		const writers = 32
		objects := manyObjects(w.T)
		var all sync.WaitGroup
		for n := range writers {
			all.Go(func() {
				for i := n; i < objects; i += writers {
					w.west.root.do(fmt.Sprint("PUT docs/k", i), "")
					time.Sleep(10 * time.Millisecond) // flushes need fake time, which a write stall in Pebble would stop
				}
			})
		}
		all.Wait()
		full, total := move(w.west, w.east)
		w.Logf("writes stopped for %s with no objects, and for %s with %d; that move took %s", empty, full, objects, total)
		if full > empty+500*time.Millisecond || full > 10*time.Second {
			w.Error("writes are stopped for too long")
		}
	})
}

func TestVerifyComparesACLs(t *testing.T) {
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.makeBucket("docs")
			s.root.do("PUT docs?ownershipControls", bucketSettings("docs")[5][1])
		}
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/k", "private", "x-amz-acl", "private")
		w.west.root.do("PUT docs/open", "public", "x-amz-acl", "public-read")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
		w.east.root.do("PUT docs/k?acl", "", "x-amz-acl", "public-read")
		w.west.fails("replication verify docs", "1 difference", "access")
		w.west.root.do("PUT docs/k?acl", "", "x-amz-acl", "private")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")

		// An ordinary replica belongs to the owner of its bucket.
		w.west.root.do("PUT docs?acl", "", "x-amz-grant-write", "id="+config.AccountID("other"))
		w.west.other().do("PUT docs/theirs", "")
		w.west.drain()
		w.west.fails("replication verify docs", "1 difference", "access", "theirs")

		// A destination without ACLs has chosen that.
		w.east.root.do("PUT docs?ownershipControls", strings.Replace(bucketSettings("docs")[5][1], "ObjectWriter", "BucketOwnerEnforced", 1))
		w.west.do("replication verify docs", "are equal")
	})
}

// The default retention of a backup is no difference. For the clients of a new home, it is.
func TestFailoverComparesDefaultRetention(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.east.root.do("PUT docs?object-lock", bucketSettings("docs")[8][1])
		w.west.do("replication home docs --here --yes")
		w.west.root.do("PUT docs/k", "")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
		w.west.fails("replication failover docs --to east --yes", "nothing was changed", "properties: 1")
	})
}

func TestVerifyFailsForObjectsWithKMSThatNoRuleSends(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.root.do("PUT docs?encryption", bucketSettings("docs")[7][1])
		w.west.root.do("PUT docs/k", "data")
		w.west.do("replication add docs east")
		w.west.fails("replication status --wait", "WITHOUT SSE-KMS", "--kms-key")
		w.west.fails("replication verify docs", "omitted", `"k"`)
		w.west.condition("replication-differs", true)
	})
}

func TestBucketThatDoesNotReplicateIsNotEqual(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.east.root.do("PUT own", "")
		w.west.root.do("PUT plain", "")
		w.west.do("replication mirror east --enable-versioning=false --yes")
		w.west.fails("replication verify", "bucket plain does not replicate")
		w.west.root.makeBucket("docs")
		w.west.fails("replication status --wait", "bucket plain does not replicate", "east/docs")
		w.west.fails("replication verify --json", `"bucket": "plain"`, `"equal": false`)
		w.west.do("replication status docs --wait")
		w.west.do("replication verify docs", "are equal")
		w.west.root.do("PUT plain?versioning", versioningEnabled)
		w.west.drain() // the plan has left the bucket own where it is
		w.west.do("replication verify")
		w.east.do("replication status --wait", "no enabled rule replicates them: own")
		w.east.fails("replication verify own", "no enabled replication rule")

		w.west.root.makeBucket("own")
		w.west.fails("replication status --wait", "another bucket of this name")
		w.west.fails("replication verify", "another bucket of this name")
	})
}

func TestNewPrimaryWaitsForTheOldOne(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.register(w.east, w.east.root, "--bandwidth 20KiB/s")
		w.cut()
		w.west.root.do("PUT docs/unsent", strings.Repeat("x", 900<<10))
		w.west.root.makeBucket("unknown")
		w.west.root.do("PUT unknown/k", "only in the west")
		w.west.powerCut()
		w.east.do("replication failover --force --yes")
		w.east.fails("replication status --wait --timeout 10s", "does not respond")

		w.link()
		w.west.start()
		w.west.shows("replication status", "secondary of site east")
		w.east.fails("replication status docs --wait --timeout 5s", "site west has not sent all its changes")
		w.east.advisesNoDelete("replication verify", "site west has not sent all its changes")
		w.east.do("replication status docs --wait")
		w.east.root.do("HEAD docs/unsent", "")

		w.east.fails("replication status --wait", "bucket unknown does not replicate, because only site west has it")
		w.east.root.makeBucket("unknown")
		w.east.do("replication mirror west --yes")
		w.east.drain()
		testkit.Must(w.T, says(w.east.root.do("GET unknown/k", ""), "only in the west"))
		w.east.do("replication verify")
	})
}

func TestWaitCoversRevocations(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "data")
		key := w.west.addUser("bob", "docs")
		bob := w.east.as(key.AccessKey, key.SecretKey)
		bob.gets("GET docs/k", "data")
		w.west.drain()
		time.Sleep(20 * time.Second)
		w.west.do("user disable bob")
		out := w.west.do("replication status --wait")
		w.cut()
		w.east.do("replication failover --force --yes")
		if bob.reads("docs/k") == "data" {
			w.Errorf("the disabled user reads at the secondary, want a denial after:\n%s", out)
		}
	})
}

func TestWaitOnTheSecondaryCoversIncomingWrites(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.east.drain()
		w.cut()
		w.west.root.do("PUT docs/k", "data")
		w.east.fails("replication status --wait --timeout 20s", "site west may have writes")
		w.heal()
		w.east.do("replication status --wait")
		if got := w.east.root.reads("docs/k"); got != "data" {
			w.Errorf("after the wait, the secondary returns %q, want the object", got)
		}
	})
}

func TestWaitFailsOnASecondaryThatGetsNothing(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		keys := w.third("north").root.link.Site
		w.west.do("site add east --replace --yes --no-tls --endpoint http://north:9000 --access-key " + keys.AccessKey + " --secret-key-file " + w.west.secretFile(keys.SecretKey))
		w.east.fails("replication status --wait --timeout 20s", "does not send it to this store")
	})
}
