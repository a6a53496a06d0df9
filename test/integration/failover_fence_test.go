//go:build integration

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// Versions are deleted on the primary by mistake, and the operator stops replication on the secondary to save them.
func TestStoppedSecondaryKeepsItsData(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "precious")
		w.west.drain()
		w.cut()
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
		w.west.halt()
		w.east.do("replication mirror --stop --yes", "Each keeps what it has", "never sent")
		w.heal()
		w.west.start()
		time.Sleep(30 * time.Second)
		testkit.Must(w.T, says(w.east.root.reads("docs/k"), "precious"))
	})
}

// After a forced failover, a bucket is deleted, and a public one gets its name.
func TestOldBucketStaysOutOfItsSuccessor(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.drain()
		w.east.drain()
		w.cut()
		w.west.root.do("PUT docs/payroll", "only for root")
		w.west.halt()
		w.east.do("replication failover --force --yes")
		w.east.root.do("DELETE docs", "")
		w.east.root.makeBucket("docs")
		w.east.root.do("PUT docs?policy", publicPolicy)
		time.Sleep(time.Minute)
		w.heal()
		w.west.start()
		time.Sleep(time.Minute)
		w.east.root.rejects("GET docs/payroll", "", "NoSuchKey")
		testkit.Must(w.T, says(w.west.root.reads("docs/payroll"), "only for root"))
		w.east.do("replication status", "another bucket of this name")
	})
}

// The secondary is restored from a backup with a bucket that was deleted since, and whose name another account has now.
func TestRestoredBucketStaysOutOfItsSuccessor(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/payroll", "only for root")
		w.west.drain()
		saved := w.east.backUp()
		w.west.root.do("DELETE docs/payroll?versionId="+w.west.root.ids("docs", "payroll")[0], "")
		w.west.drain()
		w.west.root.do("DELETE docs", "")
		w.east.root.gets("GET docs", "NoSuchBucket")
		w.west.other().makeBucket("docs")
		w.east.other().gets("GET docs?replication", "cairn-whole-store")
		w.east.restore(saved)
		time.Sleep(time.Minute)
		w.west.other().rejects("GET docs/payroll", "", "NoSuchKey")
	})
}

// Access is revoked, and then the bucket gets a secret.
func TestObjectsWaitForTheirPermissions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		for n, outage := range []time.Duration{0, 0, 4 * time.Second, 9 * time.Second, 14 * time.Second, 19 * time.Second} {
			path, user := fmt.Sprint("docs/secret", n), fmt.Sprint("user", n)
			key := w.west.addUser(user, "docs")
			reader := w.east.as(key.AccessKey, key.SecretKey)
			w.west.root.do("PUT docs?policy", publicPolicy)
			w.east.root.gets("GET docs?policy", "Allow")
			reader.gets("GET docs", "ListBucketResult")
			if outage > 0 {
				w.cut()
			}
			reads := func() string { return w.east.anonymous(path) }
			if n%2 == 0 {
				w.west.root.do("DELETE docs?policy", "")
			} else {
				if remove := "user remove " + user + " --yes"; outage > 0 {
					w.west.fails(remove, "a failover would undo it")
				} else {
					w.west.do(remove)
				}
				reads = func() string { return reader.reads(path) }
			}
			time.Sleep(outage)
			w.west.root.do("PUT "+path, "secret")
			w.heal()
			for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
				arrived := w.east.root.reads(path) == "secret"
				if reads() == "secret" {
					w.Fatalf("after an outage of %s, %s is readable with access that was revoked before its write", outage, path)
				}
				if arrived {
					break
				}
				if time.Now().After(end) {
					w.Fatalf("%s does not arrive: %s", path, w.west.do("replication status"))
				}
			}
		}
	})
}

// A caller without the root credentials must not make the primary give up its role.
func TestOnlyThePeerCanShowALoss(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.other().makeBucket("theirs")
		w.west.drain()
		id := func(s *failoverSite) string {
			var hello sitepb.Hello
			testkit.Must(w.T, hello.UnmarshalVT([]byte(s.root.do("GET ?replica="+sitepb.CallHello, ""))))
			return hello.Store
		}
		fence := &sitepb.Fence{Store: id(w.east), To: id(w.west), Seen: []*sitepb.Stamp{{Run: 1, Count: 1 << 40}}, Remembers: true}
		link := w.west.other().link.Fenced(fixedFence{fence})
		testkit.Must(w.T, link.Call(w.Context(), &site.Call{Name: sitepb.CallHomes, In: &sitepb.HomesRequest{Store: id(w.east)}, Out: &sitepb.HomesResponse{}}))
		testkit.Must(w.T, link.Call(w.Context(), &site.Call{Bucket: "theirs", Name: sitepb.CallState, In: &sitepb.StateRequest{Needs: []*sitepb.Need{{}}}, Out: &sitepb.BucketState{}}))
		time.Sleep(30 * time.Second)
		w.west.root.do("PUT docs/k", "")
		w.west.do("replication status", "is the primary")
	})
}

// fixedFence is a site.Fencer that always sends the same fence.
type fixedFence struct{ fence *sitepb.Fence }

func (f fixedFence) Before(context.Context, string) (*sitepb.Fence, error) { return f.fence, nil }
func (fixedFence) After(context.Context, *sitepb.Fence) error              { return nil }

func TestForcedFailoversDoNotUndoAStop(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "data")
		bob := w.west.addUser("bob", "docs")
		w.east.as(bob.AccessKey, bob.SecretKey).gets("GET docs/k", "data")
		w.cut()
		w.west.do("replication mirror --stop --yes")
		ann := w.west.addUser("ann", "docs")
		w.west.do("user disable bob")
		w.east.do("replication failover --force --yes")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(time.Minute)
		if got := w.west.as(ann.AccessKey, ann.SecretKey).reads("docs/k"); got != "data" {
			w.Errorf("the user that was added after the stop gets %q, want the object", got)
		}
		if got := w.west.as(bob.AccessKey, bob.SecretKey).reads("docs/k"); got == "data" {
			w.Error("the user that was disabled after the stop reads the object, want a denial")
		}
	})
}
