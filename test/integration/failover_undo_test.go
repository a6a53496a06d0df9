//go:build integration

package integration

import (
	"testing"

	"cairn/test/testkit/tier"
)

// withVersionedPlainStore runs a test with a rule to a site of kind s3 that has versioning.
func withVersionedPlainStore(t *testing.T, test func(*world)) {
	twoSites(t, func(w *world) {
		w.plainEast()
		w.east.root.do("PUT docs?versioning", versioningEnabled)
		w.west.do("replication add docs east")
		test(w)
	})
}

// sendAndWait makes a request at west, and waits for its replication.
func (w *world) sendAndWait(request, body string) {
	w.west.root.do(request, body)
	w.west.drain()
}

// undo deletes the newest version or delete marker of docs/k at west.
func (w *world) undo() {
	w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
}

func TestVersionThatIsCurrentAgainReachesAPlainStore(t *testing.T) {
	tier.Integration(t)
	withVersionedPlainStore(t, func(w *world) {
		w.sendAndWait("PUT docs/k", "good")
		for _, mistake := range []struct{ request, body string }{{"PUT docs/k", "bad"}, {"DELETE docs/k", ""}} {
			w.sendAndWait(mistake.request, mistake.body)
			w.undo()
			w.west.drain()
			w.east.wantsCurrent("docs/k", "good")
			w.west.do("replication verify docs", "are equal")
		}

		w.undo()
		w.west.drain()
		w.east.wantsCurrent("docs/k", "good") // the rule sends no deletes of versions
	})
}

func TestDeleteMarkerThatIsCurrentAgainRemovesNoLastCopy(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		w.west.do("replication add docs east")
		w.sendAndWait("DELETE docs/k", "")
		w.sendAndWait("PUT docs/k", "last copy")
		w.undo()
		w.west.drain()
		w.east.wantsCurrent("docs/k", "last copy")

		w.east.root.do("PUT docs?versioning", versioningEnabled)
		w.sendAndWait("PUT docs/k", "bad")
		w.undo()
		w.west.drain()
		w.east.root.rejects("GET docs/k", "", "NoSuchKey")
	})
}

func TestUnsentUndoIsMissingUntilAResync(t *testing.T) {
	tier.Integration(t)
	withVersionedPlainStore(t, func(w *world) {
		w.sendAndWait("PUT docs/k", "good")
		w.sendAndWait("PUT docs/k", "bad")
		w.west.root.do("DELETE docs?replication", "")
		w.undo()
		w.west.root.do("PUT docs?replication", `<ReplicationConfiguration><Role></Role><Rule><ID>new</ID><Status>Enabled</Status>`+
			`<Prefix></Prefix><Destination><Bucket>arn:aws:s3:east::docs</Bucket></Destination></Rule></ReplicationConfiguration>`)
		w.west.fails("replication verify docs", "missing", w.west.root.ids("docs", "k")[0])
		w.west.do("replication resync docs")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "good")
		w.west.do("replication verify docs", "are equal")
	})
}

func TestUndoDeletesNothingAtACairnSite(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("")
		w.sendAndWait("PUT docs/k", "good")
		w.sendAndWait("PUT docs/k", "bad")
		w.undo()
		w.west.drain()
		w.east.wantsVersions("k", 2)
		w.east.wantsCurrent("docs/k", "bad")
	})
}

func TestUndoReplacesTheLastCopyOnlyWithDeletes(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		w.west.do("replication add docs east")
		w.sendAndWait("PUT docs/k", "old")
		w.sendAndWait("PUT docs/k", "last copy")
		w.undo()
		w.west.shows("replication status", "would replace the last copy")
		w.east.wantsCurrent("docs/k", "last copy")
		w.west.do("replication deletes docs on")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "old")
	})
}
