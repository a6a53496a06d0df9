//go:build e2e && long

package e2e

import (
	"sync"
	"testing"
	"time"
)

// TestAuditCost prints what a request costs the server in processor time with records of it, beside a server that makes
// none. They take the same requests in turn. What is shipped meanwhile counts. A sync costs more on a disk than on a
// tmpfs: see TMPDIR.
func TestAuditCost(t *testing.T) {
	const rounds, each, clients = 10, 1600, 8
	ways := []string{"off", "on", "on, --later"}
	var all [3]*process
	var buckets [3]string
	for i := range all {
		all[i] = start(t)
		buckets[i] = newBucket(t, all[i].endpoint)
		logs := newBucket(t, all[i].endpoint)
		switch i {
		case 1:
			all[i].audit("on", "--bucket", logs)
		case 2:
			all[i].audit("on", "--bucket", logs, "--later")
		}
	}
	body := noiseBytes(1, 4<<10)
	for _, op := range []string{"PUT", "GET"} {
		var before, cost [3]time.Duration
		for round := range rounds + 1 {
			for i, p := range all {
				if round == 1 { // the first one warms up
					before[i] = p.cpu()
				}
				var wg sync.WaitGroup
				for w := range clients {
					wg.Go(func() { p.load(op, buckets[i], w, each/clients, body) })
				}
				wg.Wait()
			}
		}
		for i, p := range all {
			cost[i] = p.cpu() - before[i]
		}
		for i, way := range ways {
			t.Logf("%s of 4 KiB, audit %s: takes %.1f us of CPU, %.3f", op, way, float64(cost[i].Microseconds())/(rounds*each), float64(cost[i])/float64(cost[0]))
		}
	}
}
