//go:build e2e

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func TestOldReleasesRefuseAConvertedStore(t *testing.T) {
	tier.Release(t)
	withFrozen(t, convertedReleases(), frozenProcess, func(_ *testing.T, s *thawed) {
		p := s.all[0]
		startAll(s.all)
		p.stop(startTimeout)
		present := p.args
		p.args = s.manifest.Nodes[0].Flags // 0.1.0 has no console
		p.refuses(s.from.binary)
		p.args = present
		startAll(s.all)
		s.wantContents(p, "after the attempt to roll back")
	})
}

// The frozen clusters have no TLS, so this one is written by the release. Its nodes are upgraded one after the other,
// against the manual.
func TestUpgradeOfSomeNodesOfAnOldReleaseAsksForAll(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	converted := convertedReleases()
	c := startNodesOf(t, converted[len(converted)-1].binary, 3, 1, "--restore-time-max", "1ms")
	e := fillStore(t, c.all[0])
	first, second, last := c.all[0], c.all[1], c.all[2]

	backup := filepath.Join(t.TempDir(), "backup")
	if code, _, why := first.admins("backup", "metadata", "--output", backup); code != 0 {
		t.Fatalf("cairn backup metadata exits with %d: %s", code, why)
	}

	first.stop(startTimeout)
	code, _, why := first.runs(build).cairn("restore", "--from", backup, "--replace", "--lost", "b1,c1", "--yes")
	if code == 0 || !strings.Contains(why, "older release") {
		t.Fatalf("the restore without the running old nodes exits with %d, want a refusal: %s", code, why)
	}
	first.launch()
	waitReason(t, first, "upgrade all nodes together")
	c.serving(c.all[1:], "the upgrade of one node")
	if code, _, why := first.admins("recover", "--lost", "b1,c1", "--yes"); code == 0 || !strings.Contains(why, "older release") {
		t.Errorf("the recovery without the running old nodes exits with %d, want a refusal: %s", code, why)
	}
	if _, out, _ := first.admins("status"); !strings.Contains(out, "It is running an older release") {
		t.Errorf("the status does not say that the other nodes need the upgrade:\n%s", out)
	}

	second.stop(startTimeout)
	second.runs(build)
	second.launch()
	for _, p := range c.all[:2] {
		p.waitReady(clusterMax)
	}
	c.serving(c.all[:2], "the upgrade of a majority")
	last.waitLogged("upgrade all nodes together")
	if last.isReady() {
		t.Error("the old node is ready in a converted cluster")
	}

	last.stop(startTimeout)
	startAll([]*process{last.runs(build)})
	first.waitWhole(clusterMax)
	e.same(last, "after the upgrade of all nodes")
	first.wantClean()
}

// A store of 0.1.0 is the only one that could not be encrypted.
func TestUpgradeEncryptsAFrozenStoreOfTheFirstRelease(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := thaw(t, frozenDir, allReleases()[0], frozenProcess)
	startAll(s.all)
	s.wantContents(s.all[0], "after the conversion")
	s.all[0].finalize()
	s.contents.encrypt(s.all[0])
}
