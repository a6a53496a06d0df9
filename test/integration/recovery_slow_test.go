//go:build integration

package integration

import (
	"log/slog"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// slowLog delays a recovery after each group. A slow drive would sleep with a mutex, which stops the simulated clock.
type slowLog struct{}

func (slowLog) Write(line []byte) (int, error) {
	time.Sleep(50 * time.Second)
	return len(line), nil
}

func TestSlowRecoveriesFinish(t *testing.T) {
	tier.Integration(t)
	onTwoMachines(t, func(t *testing.T, _ *netcluster.Cluster, a, b *netcluster.Node) {
		testkit.Must(t, putInline(t, a))
		for _, key := range []storage.Key{"x", "m", "c"} {
			wait.NoError(t, time.Minute, func() error {
				_, err := coreAt(a).Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: key})
				return err
			})
		}
		time.Sleep(followerLag)
		recoverSlowly := func(n *netcluster.Node, least time.Duration) {
			coreAt(n).Recovery.Logger = slog.New(slog.NewTextHandler(slowLog{}, nil))
			began := time.Now()
			recoverAt(t, n)
			if took := time.Since(began); took < least {
				t.Errorf("the recovery on %s took %v, want it delayed for at least %v", n.Name, took, least)
			}
			written{"inline"}.check(t, n)
		}
		a.Kill()
		recoverSlowly(b, 4*time.Minute) // longer than the limit for one group
		b.Kill()
		startForSecondRecovery(t, a)
		recoverSlowly(a, 50*time.Second) // the primary needs only a new generation
	})
}
