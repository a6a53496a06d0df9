//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// third starts another single-node store.
func (w *world) third(name string) *failoverSite {
	s := newFailoverSite(w.T, w.network, name, 0, false, nil)
	w.others = append(w.others, s)
	return s
}

func (s *failoverSite) secretFile(secret string) string {
	file := filepath.Join(s.TempDir(), "secret")
	testkit.Must(s.T, os.WriteFile(file, []byte(secret), 0o600))
	return file
}

// keyFlags returns the flags with which another store reaches this one.
func (s *failoverSite) keyFlags() string {
	keys := s.root.link.Site
	return fmt.Sprintf("--endpoint http://%s:9000 --no-tls --access-key %s --secret-key-file %s", s.name, keys.AccessKey, s.secretFile(keys.SecretKey))
}

// manyObjects returns the size of a large bucket, which CAIRN_OBJECTS can raise.
func manyObjects(t *testing.T) int {
	text := os.Getenv("CAIRN_OBJECTS")
	if text == "" {
		return 12000
	}
	n, err := strconv.Atoi(text)
	testkit.Must(t, err)
	return n
}

// A site that is rebuilt gets its own earlier versions in this way.
func TestRuleForExistingObjectsIncludesReplicas(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.root.makeBucket("third")
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/k", "a replica")
		w.west.drain()
		w.east.do("replication add docs west/third")
		w.east.drain()
		w.east.do("replication verify docs", "are equal: 1 version")

		w.west.root.do("PUT docs/later", "")
		w.west.drain()
		w.east.fails("replication verify docs", "missing", "later")
	})
}

func TestStatusNamesReplicasThatAThirdSiteLacks(t *testing.T) {
	twoSites(t, func(w *world) {
		w.both("docs")
		vault := w.third("vault")
		vault.root.makeBucket("docs")
		w.east.register(vault, vault.root)
		w.east.do("replication add docs vault")
		w.east.drain()
		w.west.root.do("PUT docs/k", "a replica")
		w.west.drain()
		if out := w.east.do("replication status", "docs to vault/docs", "resync docs"); strings.Count(out, "WITHOUT REPLICAS") != 1 {
			t.Errorf("want a warning for the third site only, got %s", out)
		}
		w.east.do("replication resync docs")
		w.east.drain()
		vault.root.gets("GET docs/k", "a replica")
		if out := w.east.do("replication status"); strings.Contains(out, "REPLICAS") {
			t.Errorf("want no warning after the resync, got %s", out)
		}
	})
}

func TestThirdSiteGetsTheWritesOfEveryHome(t *testing.T) {
	tier.Integration(t)
	for name, pair := range map[string]func(*world) (bucket string){
		"whole store": func(w *world) string { w.mirrored("docs"); return "" },
		"one bucket": func(w *world) string {
			w.both("docs")
			w.west.do("replication home docs --here --yes")
			return "docs"
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				failover := "replication failover --yes " + pair(w)
				vault := w.third("vault")
				vault.root.makeBucket("docs")
				w.west.register(vault, vault.root)
				w.west.do("replication add docs vault")
				w.west.root.do("PUT docs/before", "")
				w.west.drain()
				w.west.do(failover+" --to east", "Destination vault/docs gets the writes at site east only while this store runs")
				w.east.root.do("PUT docs/meanwhile", "at the other home")
				w.east.root.do("PUT docs/before?tagging", bucketSettings("docs")[3][1])
				w.east.root.do("DELETE docs/before", "")
				w.east.do(failover + " --to west")
				w.west.drain()
				testkit.Must(w.T, says(vault.root.do("GET docs/meanwhile", ""), "at the other home"))
				w.west.do("replication verify docs", "vault/docs are equal")

				vault.root.erase("docs", "meanwhile")
				w.west.do(failover+" --to east", "lack versions or cannot be compared, see 'cairn replication verify': vault/docs")
			})
		})
	}
}
