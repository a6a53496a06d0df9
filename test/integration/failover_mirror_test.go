//go:build integration

package integration

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const secondary = "this store is a secondary"

// bucketSettings returns documents for all settings that replicate, by their queries.
func bucketSettings(bucket string) [][2]string {
	return [][2]string{
		{"policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::` + bucket + `/secret*"}]}`},
		{"cors", "<CORSConfiguration><CORSRule><AllowedOrigin>https://example.com</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"},
		{"lifecycle", "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>"},
		{"tagging", "<Tagging><TagSet><Tag><Key>team</Key><Value>blue</Value></Tag></TagSet></Tagging>"},
		{"website", "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>"},
		{"ownershipControls", "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"},
		{"publicAccessBlock", "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"},
		{"encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"},
		{"object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"},
	}
}

func TestMirrorShowsItsPlanAndNeedsConsent(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.do("PUT plain", "")
		w.west.root.makeBucket("shared")
		w.west.root.do("PUT shared/west", "from west")
		w.east.root.do("PUT shared", "")
		w.east.root.do("PUT shared/east", "from east")
		w.east.root.do("PUT own", "")
		bob := w.east.addUser("bob", "own")

		w.west.register(w.east, w.east.as(bob.AccessKey, bob.SecretKey))
		w.west.fails("replication mirror east --yes", "root credentials")
		w.west.register(w.east, w.east.root)
		w.east.do("site remove west --yes")
		w.west.fails("replication mirror east --yes", "not registered there")
		w.east.register(w.west, w.west.other())
		w.west.fails("replication mirror east --yes", "connection back", "root credentials")
		w.east.register(w.west, w.west.root)
		w.west.fails("replication failover --to east --yes", "does not replicate as a whole")

		w.west.fails("replication mirror east --enable-versioning=false", "loses its own: user bob",
			"without versioning do not replicate: plain", "Both stores have these buckets: shared", "as they are: own", "add --yes")
		w.east.do("user list", "bob")
		w.west.do("replication mirror east --enable-versioning=false --yes", "this store is the primary")
		w.east.as(bob.AccessKey, bob.SecretKey).rejects("GET own", "", "InvalidAccessKeyId")
		w.east.root.gets("GET shared/west", "from west")
		w.west.root.gets("GET shared/east", "from east")
		w.east.root.do("PUT own/k", "local")
		w.east.root.do("PUT own?tagging", bucketSettings("own")[3][1])
		w.east.do("replication status", "secondary of site west", "only this store has: own")
		w.west.do("replication status", "bucket plain does not replicate")
		w.west.condition("replication-store", true)
		w.east.fails("replication mirror west --yes", "is the secondary")

		// A later bucket is not merged without a plan.
		w.west.root.makeBucket("own")
		w.west.root.do("PUT own/private", "")
		w.west.shows("replication status", "another bucket of this name")
		w.east.root.rejects("GET own/private", "", "NoSuchKey")
		w.west.fails("replication failover --to east --yes --timeout 3s", "cancelled", "another bucket of this name")
		w.west.do("replication mirror east --enable-versioning --yes", "Both stores have these buckets: own")
		w.west.root.gets("GET own/k", "local")
		w.east.root.gets("GET plain?versioning", "Enabled")
		w.west.condition("replication-store", false)

		w.east.do("replication mirror --stop --yes")
		w.east.addUser("bob", "own")
		w.east.root.do("PUT shared/k", "")
		w.west.root.gets("GET shared?replication", "404")
		w.west.root.do("PUT shared/k", "")
	})
}

func TestMirrorFollowsThePrimary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.do("replication mirror east --enable-versioning --yes")
		w.west.root.do("PUT docs", "")
		w.west.root.do("PUT docs/secret", "before the policy")
		ann := w.west.addUser("ann", "docs")
		w.west.as(ann.AccessKey, ann.SecretKey).do("PUT docs/k", "from ann")
		w.west.root.gets("GET docs?versioning", "Enabled")
		for _, s := range bucketSettings("docs") {
			w.west.root.do("PUT docs?"+s[0], s[1])
		}
		w.west.root.do("PUT docs/locked", "with KMS")
		w.west.other().do("PUT theirs", "")
		w.west.other().do("PUT theirs/k", "of another account")
		annEast := w.east.as(ann.AccessKey, ann.SecretKey)
		annEast.gets("GET docs/k", "from ann")
		w.east.root.gets("GET docs/locked", "with KMS")
		w.east.other().gets("GET theirs/k", "of another account")
		for _, s := range bucketSettings("docs") {
			w.east.root.gets("GET docs?"+s[0], w.west.root.do("GET docs?"+s[0], ""))
			w.east.root.rejects("PUT docs?"+s[0], s[1], secondary, "site west")
		}
		w.west.do("replication status --wait --timeout 1m")
		w.west.do("replication verify", "are equal")
		w.east.root.rejects("PUT docs/k", "", readOnlyMessage, "west")
		w.east.root.rejects("PUT new", "", secondary)
		w.east.root.rejects("DELETE docs", "", secondary)
		w.east.root.do("PUT docs?notification", "<NotificationConfiguration/>")
		w.east.fails("user remove ann --yes", secondary, "site west")
		w.west.root.rejects("DELETE docs?replication", "", "whole store")
		w.west.fails("replication deletes docs off", "whole store")
		w.west.fails("replication home docs --none --yes", "whole store")

		w.west.root.do("DELETE docs?cors", "")
		w.east.root.gets("GET docs?cors", "404")
		w.west.do("user remove ann --yes")
		time.Sleep(3 * time.Second)
		annEast.rejects("GET docs/k", "", "InvalidAccessKeyId")

		// More changes than one call takes.
		w.cut()
		for i := range 50 {
			ann = w.west.addUser(fmt.Sprint("user", i), "docs")
		}
		w.west.shows("replication status", "Interrupted since")
		w.west.condition("replication-store", true)
		w.link()
		w.east.as(ann.AccessKey, ann.SecretKey).gets("GET docs/k", "from ann")
		w.east.do("verify")

		// An empty bucket follows its deletion.
		w.west.root.do("PUT empty", "")
		w.east.root.gets("GET empty?replication", "cairn-whole-store")
		w.west.do("replication status empty --wait") // a bucket cannot be deleted during the scan for its new rule
		w.west.root.do("DELETE empty", "")
		w.east.root.gets("GET empty", "NoSuchBucket")
	})
}

// A call that was delayed cannot bring back what a later one has removed.
func TestLateCallRevivesNothing(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.do("replication mirror east --yes")
		call := func(at *failoverSite, name string, in, out proto.Message) error {
			link := at.root.link.Fenced(fixedFence{&sitepb.Fence{Remembers: true}})
			return link.Call(w.Context(), &site.Call{Name: name, In: in, Out: out})
		}
		west, items := &sitepb.RoleResponse{}, &sitepb.ItemsResponse{}
		testkit.Must(w.T, call(w.west, sitepb.CallRole, &sitepb.RoleRequest{}, west))
		testkit.Must(w.T, call(w.east, sitepb.CallItems, &sitepb.ItemsRequest{Store: west.Store}, items))
		late, out := &sitepb.ApplyRequest{Store: west.Store, Ticket: items.Ticket, Items: []*sitepb.Item{{Key: "sites/west"}}}, &sitepb.ApplyResponse{}
		testkit.Must(w.T, call(w.east, sitepb.CallApply, late, out))
		testkit.Must(w.T, says(fmt.Sprintf("%s", out.Problems), "does not know this kind of row"))
		w.west.root.makeBucket("docs")
		w.east.root.gets("GET docs?versioning", "Enabled")
		testkit.Must(w.T, says(call(w.east, sitepb.CallApply, late, out), "a later comparison"))
		late.Store = "another"
		testkit.Must(w.T, says(call(w.east, sitepb.CallApply, late, out), "not the secondary"))
	})
}

func TestPlannedFailoverOfStoreSurvivesAPowerCut(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.do("replication mirror east --enable-versioning --yes")
		w.west.root.do("PUT docs", "")
		w.west.root.gets("GET docs?replication", "cairn-whole-store")

		// The primary loses power while it waits. The operator need not wait until the move is canceled.
		backlog(w.west, w.east, "docs/large", "x")
		w.interrupt("replication failover --to east --yes")
		w.west.do("replication status", "A failover has begun")
		w.west.root.rejects("PUT new", "", "failover to site east is in progress")
		w.west.do("replication failover --cancel")

		w.thereAndBack()
	})
}

func TestInterruptedFailoverOfStoreEndsByItself(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		backlog(w.west, w.east, "docs/large", "x")
		w.interrupt("replication failover --to east --yes")
		w.west.root.accepts("PUT docs/k")
		w.west.root.accepts("PUT new")
		w.east.root.rejects("PUT docs/k", "", readOnlyMessage)

		// A move that is only slow continues.
		w.west.drain()
		backlog(w.west, w.east, "docs/large", "y")
		w.west.do("replication failover --to east --yes --timeout 5m")
	})
}

func TestFailoverThatHasMovedAHomeIsCompletedWithoutItsNode(t *testing.T) {
	tier.Integration(t)
	twoSitesOf(t, 2, func(w *world) {
		w.mirrored("docs")
		for n := range 24 { // more than move at the same time
			w.west.root.do(fmt.Sprint("PUT later", n), "")
		}
		w.west.drain()
		w.heal() // with its latency, each step of the move takes time
		var command sync.WaitGroup
		command.Go(func() { _, _ = w.west.run("replication failover --to east --yes") }) // ends with its server
		w.west.root.gets("PUT docs/k", "home site east")
		w.cut()
		w.west.powerCut()
		command.Wait()
		w.link()
		w.west.start()
		w.east.root.accepts("PUT new")
		w.east.root.accepts("PUT later9/k")
	})
}

// Any node takes the commands, and all nodes obey when they return.
func TestFailoverOfClustersBindsEveryNode(t *testing.T) {
	tier.Integration(t)
	twoSitesOf(t, 2, func(w *world) {
		w.west.do("replication mirror east --enable-versioning --yes")
		w.west.root.do("PUT docs", "")
		w.east.root.gets("GET docs?versioning", "Enabled")
		w.thereAndBack()
	})
}

// thereAndBack moves the store with its bucket docs to the east and back, each time directly after some changes.
func (w *world) thereAndBack() {
	for n, from, to := 0, w.west, w.east; n < 2; n, from, to = n+1, to, from {
		bucket := "from-" + from.name
		from.root.do("PUT "+bucket, "")
		from.root.do("PUT "+bucket+"/k", "last")
		user := from.addUser(from.name, bucket)
		from.do("replication failover --yes --to "+to.name, "site "+to.name+" is the primary")
		there := to.as(user.AccessKey, user.SecretKey)
		testkit.Must(w.T, says(there.do("GET "+bucket+"/k", ""), "last"))
		there.do("PUT "+bucket+"/k", "next")
		to.root.do("PUT docs/k", "")
		from.root.rejects("PUT docs/k", "", readOnlyMessage, to.name)
		from.root.rejects("PUT new", "", secondary, to.name)
		from.do("replication failover --yes --to " + to.name)
	}
}

func TestForcedFailoverOfStoreMakesTheOldPrimaryFollow(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.do("replication mirror east --enable-versioning --yes")
		w.west.root.do("PUT docs", "")
		ann := w.west.addUser("ann", "docs")
		time.Sleep(30 * time.Second)
		w.cut()
		w.west.root.do("PUT docs/unsent", "1")
		w.west.root.do("PUT unknown", "")
		w.west.root.do("PUT unknown/k", "only in the west")
		w.west.root.do("PUT unknown?versioning", versioningEnabled)
		time.Sleep(5 * time.Second)
		w.west.powerCut()

		w.east.do("replication failover --force --yes", "are as they were at", "acknowledged after", "this store is the primary")
		w.east.as(ann.AccessKey, ann.SecretKey).do("PUT docs/new", "2")
		w.east.fails("user remove ann --yes", "a failover would undo it") // the former primary is down
		bob := w.east.addUser("bob", "docs")

		w.link()
		w.west.start()
		w.west.as(bob.AccessKey, bob.SecretKey).gets("GET docs/new", "2")
		w.west.as(ann.AccessKey, ann.SecretKey).rejects("GET docs/new", "", "InvalidAccessKeyId")
		w.west.root.rejects("PUT docs/k", "", readOnlyMessage, "east")
		w.west.root.rejects("PUT new", "", secondary, "east")
		w.east.root.gets("GET docs/unsent", "1")
		w.west.shows("replication status", "secondary of site east", "only this store has: unknown")
		w.west.root.gets("GET unknown/k", "only in the west")

		w.east.do("replication failover --to west --yes")
		w.west.root.do("PUT docs/k", "")
		w.east.root.gets("GET unknown/k", "only in the west")
	})
}
