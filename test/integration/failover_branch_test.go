//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// A branch office replicates into the primary, which has not registered it. After the primary has gone back in time,
// the branch reaches it before the secondary does.
func TestStrangerDoesNotHideARestore(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		w.west.root.makeBucket("inbox")
		branch := w.third("branch")
		branch.root.makeBucket("inbox")
		branch.register(w.west, w.west.root)
		branch.do("replication add inbox west")
		ann := w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain()
		goBack := save(w.west)

		w.west.do("user remove ann --yes")
		bob := w.west.addUser("bob", "docs")
		w.east.as(ann.AccessKey, ann.SecretKey).gets("GET docs/k", "InvalidAccessKeyId")
		w.east.as(bob.AccessKey, bob.SecretKey).gets("GET docs/k", "data")
		w.west.drain()

		w.link(netsim.Rule{From: "node:west", To: "node:east", Partition: true})
		branch.root.do("PUT inbox/report", "x")
		branch.drain()
		goBack()
		time.Sleep(30 * time.Second)
		w.heal()
		time.Sleep(time.Minute)

		if got := w.east.as(ann.AccessKey, ann.SecretKey).reads("docs/k"); got == "data" {
			w.Error("the removed user's key works again at the intact secondary")
		}
		if got := w.east.as(bob.AccessKey, bob.SecretKey).reads("docs/k"); got != "data" {
			w.Errorf("the intact secondary has lost the later user: %s", got)
		}
	})
}

// An ordinary rule of a third store, with root keys, sends into a bucket of a whole store.
func TestBucketProtectsTheReplicasOfAThirdStore(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		const writer = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
		w.mirrored("docs")
		w.west.root.do("PUT docs?object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"+
			"<Mode>COMPLIANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>")
		w.west.root.do("PUT docs?ownershipControls", writer)
		w.west.root.do("PUT docs?publicAccessBlock", "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>")
		if _, err := w.west.root.try("PUT docs/direct", "", "x-amz-acl", "public-read"); err == nil {
			w.Fatal("the bucket takes public ACLs")
		}
		branch := w.third("branch")
		branch.root.makeBucket("docs")
		branch.root.do("PUT docs?ownershipControls", writer)
		branch.root.do("DELETE docs?publicAccessBlock", "")
		branch.register(w.west, w.west.root)
		branch.do("replication add docs west --deletes")
		branch.root.do("PUT docs/k", "ledger", "x-amz-acl", "public-read")
		branch.drain()
		w.west.drain()
		for _, s := range []*failoverSite{w.west, w.east} {
			if s.anonymous("docs/k") == "ledger" {
				w.Errorf("anonymous clients read the replica at %s despite BlockPublicAcls", s.name)
			}
			if got := s.root.reads("docs/k?retention"); !strings.Contains(got, "COMPLIANCE") {
				w.Errorf("the replica at %s lacks the default retention: %s", s.name, got)
			}
		}
		w.west.do("replication verify docs", "are equal")
		branch.root.do("DELETE docs/k?versionId="+branch.root.ids("docs", "k")[0], "")
		time.Sleep(time.Minute)
		w.west.wantsVersions("k", 1)
		w.east.wantsVersions("k", 1)
	})
}

func TestReplicaOfAThirdStoreReachesBothStores(t *testing.T) {
	tier.Integration(t)
	for _, to := range []string{"west", "east"} {
		t.Run(to, func(t *testing.T) {
			twoSites(t, func(w *world) {
				first, second := w.west, w.east
				if to == "east" {
					first, second = second, first
				}
				w.mirrored("docs")
				w.west.drain()
				branch := w.third("branch")
				branch.root.makeBucket("docs")
				branch.register(first, first.root)
				branch.do("replication add docs " + to + " --deletes")
				second.register(branch, branch.root)
				second.do("replication add docs branch") // a cycle, which must come to rest
				settle := func() {
					for _, s := range []*failoverSite{branch, first, second, branch} {
						s.drain()
					}
					w.west.do("replication verify docs", "east/docs are equal")
				}

				branch.root.do("PUT docs/k", "ledger")
				settle()
				second.root.gets("GET docs/k", "ledger")
				branch.root.do("PUT docs/k?tagging", "<Tagging><TagSet><Tag><Key>state</Key><Value>audited</Value></Tag></TagSet></Tagging>")
				settle()
				testkit.Must(w.T, says(second.root.do("GET docs/k?tagging", ""), "audited"))
				branch.root.erase("docs", "k")
				settle()
				second.root.rejects("GET docs/k", "", "NoSuchKey")
			})
		})
	}
}
