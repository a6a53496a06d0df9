//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestClientsKeepWorking lets applications switch one by one, while the old store rejects half of all requests and has
// a wrong clock, nodes are killed and ranges split. Each application always sees what it has done in either store.
// CAIRN_SEEDS (default 1) is the number of histories.
func TestClientsKeepWorking(t *testing.T) {
	tier.Integration(t)
	n, _ := strconv.ParseUint(os.Getenv("CAIRN_SEEDS"), 10, 32)
	first := seed.Of(t)
	for s := first; s < first+max(n, 1); s++ {
		t.Run(fmt.Sprint(s), func(t *testing.T) { bubble.Test(t, func(t *testing.T) { keepWorking(t, s) }) })
	}
}

func keepWorking(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	w := newSkewedWorld(t, seed, 3, []time.Duration{0, time.Second, 4 * time.Minute, -4 * time.Minute}[rnd.IntN(4)])
	w.old.makeBucket("plain", unversioned)
	w.old.makeBucket("history", versioned)
	w.old.intercept(rejectingHalf)
	ws := startWriters(w.old.client, seed, 4, 3*time.Second, "")
	trouble := func() {
		time.Sleep(time.Duration(rnd.IntN(30)) * time.Second)
		if n := w.new.cluster.Nodes[rnd.IntN(3)]; rnd.IntN(2) == 0 {
			n.Kill()
			time.Sleep(time.Duration(rnd.IntN(10)) * time.Second)
			testkit.Must(t, n.Start(t.Context()))
		} else {
			w.split([]string{"plain", "history"}[rnd.IntN(2)], fmt.Sprint("writer", rnd.IntN(4), "/d1"))
		}
	}
	time.Sleep(30 * time.Second)
	w.rehearse()
	for _, writer := range ws.all {
		trouble()
		writer.at.Store(&w.new.client)
	}
	time.Sleep(10 * time.Second) // for the last requests to the old store
	w.persist(func(s *importer.Service) error { return s.Switched(t.Context()) })
	trouble()
	o := importer.FinishOptions{RemoveDeleted: true}
	w.persist(func(s *importer.Service) error { return s.Finish(t.Context(), o) })
	trouble()
	status := w.until("ended", func(s *importer.Status) bool { return s.Phase != importer.Finishing })
	ws.stop()
	report, err := w.new.core().Imports.Report(t.Context())
	if testkit.Must(t, err); status.Phase != importer.Finished {
		t.Fatalf("the import is in phase %s, want it finished: %+v", status.Phase, report.Problems)
	}
	for _, writer := range ws.all {
		writer.checkAll(w.new.client)
	}
	time.Sleep(time.Minute) // until the others have connected to a node that has just started
	for _, n := range w.new.cluster.Nodes {
		wait.NoError(t, 10*time.Minute, n.Process().(cores.Node).Core.Ready)
	}
	w.sound()
}
