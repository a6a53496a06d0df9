//go:build integration

package integration

import (
	"testing"

	"cairn/server/migration/importer"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestPurgedObjectStaysDeleted removes a version and then its delete marker in the old store, as lifecycle rules do.
func TestPurgedObjectStaysDeleted(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 91, 1)
		w.old.makeBucket("locked", locked)
		ids := map[string][]string{}
		for _, path := range []string{"locked/k", "locked/held"} {
			ids[path] = []string{w.old.put(path, []byte("deleted long ago")), w.old.delete(path, "")}
		}
		w.start()
		w.copied()
		w.new.do("PUT", "locked/held", "legal-hold=&"+ofVersion(ids["locked/held"][0]), []byte("<LegalHold><Status>ON</Status></LegalHold>"))
		for path, both := range ids {
			w.old.delete(path, both[0])
			w.old.delete(path, both[1])
			w.new.want(path, "", absent)
		}
		w.finish(importer.FinishOptions{}, importer.Blocked, "deleted locked/k", "deleted locked/k", "deleted locked/held", "deleted locked/held")
		w.new.want("locked/k", "", absent)
		w.finish(importer.FinishOptions{RemoveDeleted: true, AcceptProblems: true}, importer.Finished, "deleted locked/held", "deleted locked/held")
		for path := range ids {
			w.new.want(path, "", absent)
		}
	})
}
