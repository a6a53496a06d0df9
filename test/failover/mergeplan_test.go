package failover

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/test/tier"
)

// listedKeys returns the lines of a plan that name keys, with single spaces.
func listedKeys(plan string) string {
	lines := regexp.MustCompile(`(?m)^  (lost|replaced|hidden|returns) .*`).FindAllString(plan, -1)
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
		put := func(c client, key, body string) func() { return func() { c.do("PUT docs/"+key, body) } }
		remove := func(c client, key string) func() { return func() { c.do("DELETE docs/"+key, "") } }
		west.do("PUT docs", "")
		east.do("PUT docs", "")
		inOrder(put(west, "null", "west"), put(east, "null", "east"), put(west, "same", "x"), put(east, "same", "x"), put(east, "covered", "east"), put(west, "covered", "west"))
		west.do("PUT docs?versioning", versioned)
		east.do("PUT docs?versioning", versioned)
		inOrder(
			put(east, "covered", "newest"), put(west, "gone", "west"), put(east, "gone", "east"), remove(east, "gone"),
			put(east, "back", "east"), remove(east, "back"), put(west, "back", "west"), put(west, "west", ""), put(east, "zeast", ""),
		)
		plan := w.west.do("replication mirror east --plan", "permanently lose a version: 2", "another current version: 3", "same data on both sites")
		if got, want := listedKeys(plan), `lost east "docs/covered"
lost this store "docs/null"
returns east "docs/back"
replaced this store "docs/covered"
hidden this store "docs/gone"`; got != want {
			w.Fatalf("the plan lists:\n%s", plan)
		}

		w.west.do("replication mirror east --yes", `"docs/null"`)
		w.west.drain()
		for _, c := range []client{west, east} {
			for key, want := range map[string]string{"null": "east", "covered": "newest", "back": "west", "gone": "NoSuchKey"} {
				c.gets("GET docs/"+key, want)
			}
		}
	})
}

func TestNewRuleDestroysNothingWithoutConsent(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*store{w.east, w.west} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "from the "+s.name)
			s.root.do("PUT docs?versioning", versioned)
			s.root.do("PUT docs/versioned", "from the "+s.name)
			time.Sleep(time.Second)
		}
		w.east.do("replication add docs west --plan", "no version at the destination")
		if plan := w.west.do("replication add docs east --plan"); listedKeys(plan) != "lost east \"docs/k\"\nreplaced east \"docs/versioned\"" {
			w.Fatal(plan)
		}
		w.west.fails("replication add docs east", "nothing was changed", "--allow-loss")
		w.west.root.rejects("GET docs?replication", "", "404")
		w.west.do("replication add docs east --allow-loss")
		w.east.root.gets("GET docs/k", "from the west")
	})
}

func TestRuleWithoutAPlanReplacesNoNullVersion(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*store{w.east, w.west} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "from the "+s.name)
			s.root.do("PUT docs/same", "equal data")
			s.root.do("PUT docs?versioning", versioned)
			time.Sleep(time.Second)
		}
		w.switchRule("Enabled")
		w.west.fails("replication status --wait --timeout 20s", "different null versions")
		w.west.do("replication resync docs")
		w.west.fails("replication status --wait --timeout 20s", "different null versions")
		w.east.root.gets("GET docs/k?versionId=null", "from the east")

		w.east.root.do("DELETE docs/k?versionId=null", "")
		w.west.do("replication status --wait --timeout 10m")
		w.east.root.gets("GET docs/k", "from the west")
	})
}
