//go:build integration

package integration

import (
	"testing"
	"time"
)

func TestReimportedVersionIsReadableAtAnEqualSite(t *testing.T) {
	twoSites(t, func(w *world) {
		old := w.third("old")
		old.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		for _, body := range []string{"one", "two"} {
			old.root.do("PUT docs/k", body)
			time.Sleep(5 * time.Second)
		}
		importAll := func() {
			w.west.do("import start --no-users " + old.keyFlags())
			w.west.do("import switched --yes") // otherwise it is a rehearsal, whose changes prevent another import
			w.west.do("import finish --yes")
		}
		path := "docs/k?versionId=" + old.root.ids("docs", "k")[1]
		importAll()
		w.west.do("replication add docs east")
		w.west.drain()
		w.west.root.do("DELETE "+path, "")
		importAll()
		w.west.drain()
		w.west.do("replication deletes docs on")
		w.west.do("replication resync docs --deletes")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
		w.west.wantsCurrent(path, "one")
		w.east.wantsCurrent(path, "one")
	})
}
