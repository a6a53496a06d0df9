//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// An export of 0.4.0 has only the master keys, with which no node starts.
func TestExportOfAnEarlierReleaseDoesNotSaveACluster(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, 1)
		o.Tune = func(tune *core.Tuning) { tune.Controller.Format = topology.Format4 }
		c := startMachines(t, o)
		defer end(t, c)
		new(written).add(t, c.Nodes[0])
		n := coreAt(c.Nodes[0])
		_, err := n.Keys.Export(t.Context())
		testkit.Must(t, err)
		time.Sleep(10 * time.Second)
		testkit.Must(t, n.Keys.NoteExport(t.Context(), time.Now(), nil))
		if s := n.Status(
			t.Context(),
		); s.Keys == nil || s.Keys.Exported == nil || len(s.Keys.Unsaved) > 0 || len(s.Secrets) != 1 ||
			s.Secrets[0].Exported {
			t.Errorf("status has %+v and %+v, want an export that lacks the secret of the nodes", s.Keys, s.Secrets)
		}
	})
}
