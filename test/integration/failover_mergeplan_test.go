//go:build integration

package integration

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// listedKeys returns the lines of a plan that name keys, with single spaces.
func listedKeys(plan string) string {
	lines := regexp.MustCompile(`(?m)^  (lost|replaced|hidden|returns|lock|acl|tags) .*`).FindAllString(plan, -1)
	for i := range lines {
		lines[i] = strings.Join(strings.Fields(lines[i]), " ")
	}
	return strings.Join(lines, "\n")
}

func TestMirrorPlanListsKeysThatChange(t *testing.T) {
	twoSites(t, func(w *world) {
		west, east := w.west.other(), w.east.other() // root cannot list the buckets of this account
		inOrder := func(steps ...func()) {
			for _, step := range steps {
				step()
				time.Sleep(time.Second)
			}
		}
		put := func(c siteClient, key, body string) func() { return func() { c.do("PUT docs/"+key, body) } }
		remove := func(c siteClient, key string) func() { return func() { c.do("DELETE docs/"+key, "") } }
		west.do("PUT docs", "")
		east.do("PUT docs", "")
		inOrder(put(west, "null", "west"), put(east, "null", "east"), put(west, "same", "x"), put(east, "same", "x"), put(east, "covered", "east"), put(west, "covered", "west"))
		west.do("PUT docs?versioning", versioningEnabled)
		east.do("PUT docs?versioning", versioningEnabled)
		inOrder(
			put(east, "covered", "newest"), put(west, "gone", "west"), put(east, "gone", "east"), remove(east, "gone"),
			put(east, "back", "east"), remove(east, "back"), put(west, "back", "west"), put(west, "west", ""), put(east, "zeast", ""),
		)
		plan := w.west.do("replication mirror east --plan", "another current version: 4", "same data on both sites")
		if got, want := listedKeys(plan), `returns east "docs/back"
replaced this store "docs/covered"
hidden this store "docs/gone"
replaced this store "docs/null"`; got != want {
			w.Fatalf("the plan lists:\n%s", plan)
		}

		w.west.do("replication mirror east --yes", `"docs/null"`)
		w.west.drain()
		for _, c := range []siteClient{west, east} {
			for key, want := range map[string]string{"null": "east", "covered": "newest", "back": "west", "gone": "NoSuchKey"} {
				c.gets("GET docs/"+key, want)
			}
		}
	})
}

func TestNewRuleKeepsTheNullVersionOfItsDestination(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.east, w.west} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "from the "+s.name)
			s.root.do("PUT docs?versioning", versioningEnabled)
			s.root.do("PUT docs/versioned", "from the "+s.name)
			time.Sleep(time.Second)
		}
		w.east.do("replication add docs west --plan", "no version at the destination")
		plan := w.west.do("replication add docs east --plan")
		if listedKeys(plan) != "replaced east \"docs/k\"\nreplaced east \"docs/versioned\"" {
			w.Fatalf("want a plan that replaces docs/k and docs/versioned in the east, got:\n%s", plan)
		}
		w.west.do("replication add docs east")
		w.west.drain()
		w.east.wantsCurrent("docs/k?versionId=null", "from the west")
		w.east.wantsCurrent("docs/k?versionId="+w.east.root.ids("docs", "k")[1], "from the east")
	})
}

func TestRuleWithoutAPlanRemovesNoNullVersion(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.east, w.west} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "from the "+s.name)
			s.root.do("PUT docs/same", "equal data")
			s.root.do("PUT docs?versioning", versioningEnabled)
			time.Sleep(time.Second)
		}
		w.switchRule("Enabled")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "from the west")
		w.east.wantsVersions("k", 2)
		w.east.wantsVersions("same", 2)
	})
}

const oneTag = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"

func TestMirrorPlanListsLocksACLsAndTagsThatChange(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		west, east := w.west.root, w.east.root
		west.do("PUT docs?object-lock", lockable)
		west.do("PUT docs?ownershipControls", "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>")
		west.do("DELETE docs?publicAccessBlock", "")
		for _, key := range []string{"held", "private", "retained", "tagged", "unchanged"} {
			west.do("PUT docs/"+key, "", "x-amz-object-lock-legal-hold", "ON")
		}
		west.do("PUT docs/retained?retention", governedFor(1000*time.Hour))
		w.west.drain()
		w.west.do("replication mirror --stop --yes")
		time.Sleep(5 * time.Second)
		east.do("PUT docs/held?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		east.do("PUT docs/private?acl", "", "x-amz-acl", "public-read")
		east.do("PUT docs/retained?retention", governedFor(time.Hour), "x-amz-bypass-governance-retention", "true")
		west.do("PUT docs/tagged?tagging", oneTag)
		if got, want := listedKeys(w.west.do("replication mirror east --plan", "release a legal hold")), `lock this store "docs/held"
acl this store "docs/private"
lock this store "docs/retained"
tags east "docs/tagged"`; got != want {
			w.Errorf("the plan lists:\n%s\nwant:\n%s", got, want)
		}
	})
}

func TestPlanForAnS3SiteListsWhatItOverwrites(t *testing.T) {
	twoSites(t, func(w *world) {
		west, east := w.west.root, w.east.root
		west.makeBucket("docs")
		east.do("PUT docs", "")
		for _, key := range []string{"gone", "over", "same", "west"} {
			west.do("PUT docs/"+key, "mine")
		}
		west.do("DELETE docs/gone", "")
		for key, body := range map[string]string{"east": "theirs", "gone": "theirs", "over": "theirs", "same": "mine"} {
			east.do("PUT docs/"+key, body)
		}
		w.west.do("site remove east --yes")
		w.west.register(w.east, east, "--kind s3 --bucket docs")
		lists := func(want string) {
			w.Helper()
			if got := listedKeys(w.west.do("replication add docs east --plan")); got != want {
				w.Fatalf("the plan lists:\n%s\nwant:\n%s", got, want)
			}
		}
		lists(`lost east "docs/over"`)
		w.west.fails("replication add docs east", "nothing was changed", "--allow-loss")
		east.do("PUT docs?versioning", versioningEnabled)
		lists("hidden east \"docs/gone\"\nreplaced east \"docs/over\"")
		w.west.do("replication add docs east")
		w.west.drain()
		lists("")
	})
}

func TestOlderNullVersionArrivesUnderAnID(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "only at "+s.name)
			s.root.do("PUT docs?versioning", versioningEnabled)
			time.Sleep(5 * time.Second)
		}
		w.east.root.do("PUT docs?replication", "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><ID>r</ID><Priority>1</Priority><Status>Enabled</Status><Filter/>"+
			"<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>"+
			"<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>"+
			"<DeleteReplication><Status>Enabled</Status></DeleteReplication><Destination><Bucket>arn:aws:s3:west::docs</Bucket></Destination></Rule></ReplicationConfiguration>")
		w.west.do("replication add docs east")
		w.west.drain()
		w.east.drain()
		w.west.wantsCurrent("docs/k", "only at west")
		w.east.wantsCurrent("docs/k", "only at east")
		w.east.wantsCurrent("docs/k?versionId="+w.east.root.ids("docs", "k")[1], "only at west")
	})
}

func TestImportedNullVersionRemovesNoneAtTheDestination(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		old := w.third("old")
		for _, s := range []*failoverSite{w.east, old} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "only at "+s.name)
			s.root.do("PUT docs?versioning", versioningEnabled)
			time.Sleep(5 * time.Second)
		}
		w.west.root.makeBucket("docs")
		w.west.do("replication add docs east")
		w.west.do("import start --no-users --no-write-back " + old.keyFlags())
		w.west.do("import switched")
		w.west.do("import status --wait")
		w.west.do("import finish --yes")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "only at old")
		w.east.wantsCurrent("docs/k?versionId="+w.east.root.ids("docs", "k")[1], "only at east")
	})
}

func TestEditedCopyAtAnS3SiteCountsAsLost(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		west, east := w.west.root, w.east.root
		west.makeBucket("docs")
		east.do("PUT docs", "")
		west.do("PUT docs/k", "balance=100")
		w.west.do("site remove east --yes")
		w.west.register(w.east, east, "--kind s3 --bucket docs")
		w.west.do("replication add docs east")
		w.west.drain()
		west.do("DELETE docs?replication", "")
		h, _, err := east.link.Do(w.Context(), &site.Request{Method: "HEAD", Bucket: "docs", Key: "k"}, 1<<20)
		testkit.Must(w.T, err)
		east.do("PUT docs/k", "balance=999", "X-Amz-Meta-Cairn-Version", h.Get("X-Amz-Meta-Cairn-Version"))
		w.west.fails("replication add docs east", "nothing was changed", "--allow-loss")
		w.east.wantsCurrent("docs/k", "balance=999")
	})
}

func TestNewEndpointOfAnS3SiteIsCheckedAndFilled(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		north := w.third("north")
		w.west.root.makeBucket("docs")
		w.west.root.do("PUT docs/k", "mine")
		w.east.root.do("PUT docs", "")
		north.root.do("PUT docs", "")
		north.root.do("PUT docs/k", "only copy")
		w.west.do("site remove east --yes")
		w.west.register(w.east, w.east.root, "--kind s3 --bucket docs")
		w.west.do("replication add docs east")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
		keys := north.root.link.Site
		move := "site add east --kind s3 --replace --yes --no-tls --endpoint http://north:9000 --access-key " + keys.AccessKey + " --secret-key-file " + north.secretFile(keys.SecretKey)
		w.west.fails(move, "nothing was changed", `"k"`)
		north.root.do("DELETE docs/k", "")
		w.west.do(move)
		w.west.do("replication status --wait", "never")
		north.wantsCurrent("docs/k", "mine")
	})
}
