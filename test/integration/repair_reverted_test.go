//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// withRevertedObjects runs a test after the first two of three zones have rejoined a recovery on the third. They have
// deleted the shards of the objects that the test gets.
func withRevertedObjects(t *testing.T, drives int, test func(t *testing.T, c *netcluster.Cluster, reverted written)) {
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, true, drives, drives, drives))
		defer end(t, c)
		lost, lagging := c.Nodes[:2], c.Nodes[2]
		awaitProtection(t, lagging, "Any one zone")
		time.Sleep(2 * time.Minute)
		gateway, reverted := lost[0].Process().Gateway(), written{"deleted", "overwritten"}
		for _, key := range reverted {
			testkit.Must(t, gateway.Put(t.Context(), key, bodyOf(key), linear.Condition{}))
		}
		time.Sleep(10 * time.Second)
		testkit.Must(t, lagging.Stop())
		time.Sleep(30 * time.Second)
		testkit.Must(t, errors.Join(gateway.Delete(t.Context(), "deleted"), gateway.Put(t.Context(), "overwritten", nil, linear.Condition{})))
		wait.NoError(t, 30*time.Minute, func() error {
			time.Sleep(5 * time.Second)
			for _, n := range lost {
				for _, d := range coreAt(n).Controller.DriveStatus() {
					if d.Stats.Shards > 0 {
						return fmt.Errorf("%s has %d shards, want them deleted", d.Path, d.Stats.Shards)
					}
				}
			}
			return nil
		})
		lost[0].Kill()
		lost[1].Kill()
		testkit.Must(t, lagging.Start(t.Context()))
		recoverAt(t, lagging)
		startNodes(t, lost)
		rejoinWaiting(t, lagging)
		test(t, c, reverted)
	})
}

func TestRevertedObjectsAreProtectedOnceStatusSaysSo(t *testing.T) {
	tier.Integration(t)
	withRevertedObjects(t, 1, func(t *testing.T, c *netcluster.Cluster, reverted written) {
		awaitProtection(t, c.Nodes[2], "Any one zone")
		c.Nodes[2].Kill()
		reverted.check(t, c.Nodes[0])
	})
}

func TestRevertedObjectsWithTooFewShardsAreNamedAsLost(t *testing.T) {
	tier.Integration(t)
	withRevertedObjects(t, 2, func(t *testing.T, c *netcluster.Cluster, reverted written) {
		n := c.Nodes[2]
		wait.NoError(t, 10*time.Minute, func() error {
			time.Sleep(time.Second)
			s := coreAt(n).Status(t.Context())
			if s.Redundancy.Whole || strings.HasPrefix(s.Protection.Text, "Any") {
				t.Fatalf("status says %q and has %+v, want no claim of safety", s.Protection.Text, s.Redundancy)
			}
			if !slices.EqualFunc(s.Redundancy.Lost, reverted, func(o status.LostObject, key string) bool { return o.Key == key }) {
				return fmt.Errorf("status names %+v as lost, want %q", s.Redundancy.Lost, reverted)
			}
			return nil
		})
		for _, key := range reverted {
			testkit.Must(t, n.Process().Gateway().Delete(t.Context(), key))
		}
		awaitProtection(t, n, "Any one zone")
	})
}
