package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"cairn/test/tier"
)

// third starts another single-node store.
func (w *world) third(name string) *store {
	s := newStore(w.T, w.network, name, 0, false, nil)
	w.others = append(w.others, s)
	return s
}

func (s *store) secretFile(secret string) string {
	file := filepath.Join(s.TempDir(), "secret")
	must(s.T, os.WriteFile(file, []byte(secret), 0o600))
	return file
}

// keyFlags returns the flags with which another store reaches this one.
func (s *store) keyFlags() string {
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
	must(t, err)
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
