//go:build integration

package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const readOnlyMessage = "does not accept writes"

// follower is a client that begins each write at one site, and tries the other one if that is closed. Only the home has
// the present state, so it reads there, between moves.
type follower struct {
	sites    [2]*failoverSite
	first    int
	moves    *atomic.Int64 // twice the number of moves, plus 1 during a move
	accepted *[2]atomic.Int64
}

func (f follower) write(ctx context.Context, request, body string, header ...string) error {
	for at := f.first; ctx.Err() == nil; at = 1 - at {
		_, err := f.sites[at].root.try(request, body, header...)
		var e *site.Error
		switch {
		case err == nil:
			f.accepted[at].Add(1)
			return nil
		case !errors.As(err, &e):
			return err
		case e.Status == http.StatusPreconditionFailed || e.Status == http.StatusNotFound:
			return linear.ErrRefused
		case !strings.Contains(e.Error(), readOnlyMessage):
			return err
		case at != f.first:
			time.Sleep(40 * time.Millisecond)
		}
	}
	return ctx.Err()
}

func (f follower) Put(ctx context.Context, key string, body []byte, cond linear.Condition) error {
	var header []string
	if cond.New {
		header = []string{"If-None-Match", "*"}
	} else if cond.Match != "" {
		header = []string{"If-Match", `"` + cond.Match + `"`}
	}
	return f.write(ctx, "PUT locks/"+key, string(body), header...)
}

func (f follower) Delete(ctx context.Context, key string) error {
	return f.write(ctx, "DELETE locks/"+key, "")
}

func (f follower) Get(_ context.Context, key string) ([]byte, error) {
	moves := f.moves.Load()
	body, err := f.sites[moves/2%2].root.try("GET locks/"+key, "")
	if moves%2 == 1 || f.moves.Load() != moves {
		return nil, errors.New("the home is moving")
	}
	if e := (*site.Error)(nil); errors.As(err, &e) && e.Status == http.StatusNotFound {
		err = linear.ErrNotFound
	}
	return []byte(body), err
}

func (follower) List(context.Context) (map[string]string, error) { return nil, errors.ErrUnsupported }

// TestHomeMovesDuringConditionalWrites: the home moves a hundred times, some of them over a link that fails meanwhile.
func TestHomeMovesDuringConditionalWrites(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("locks")
		w.west.do("replication home locks --here --yes")
		sites, moves, accepted := [2]*failoverSite{w.west, w.east}, &atomic.Int64{}, &[2]atomic.Int64{}
		recorder := linear.NewRecorder()
		ctx, stop := context.WithCancel(w.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		clients.Go(func() {
			linear.Workload{
				Stores: []linear.Store{follower{sites, 0, moves, accepted}, follower{sites, 1, moves, accepted}},
				Keys:   []string{"a", "b"}, Clients: 3, Ops: 1 << 20, Pause: 150 * time.Millisecond, Seed: 1,
			}.Run(ctx, recorder)
		})
		rnd := rand.New(rand.NewPCG(1, 2))
		for n := range 100 {
			time.Sleep(150 * time.Millisecond)
			var outage sync.WaitGroup
			if after := time.Duration(rnd.IntN(400)) * time.Millisecond; n%10 == 0 {
				outage.Go(func() {
					time.Sleep(after)
					w.cut()
					time.Sleep(time.Second)
					w.link(netsim.Rule{Latency: netsim.Duration(20 * time.Millisecond)})
				})
			}
			moves.Add(1)
			wait.NoError(w, time.Minute, func() error {
				_, err := sites[n%2].run("replication failover locks --yes --timeout 800ms --to " + sites[1-n%2].name)
				return err
			})
			moves.Add(1)
			outage.Wait()
		}
		stop()
		clients.Wait()
		all, unanswered := recorder.Counts()
		w.Logf("%d operations, %d without a response; writes accepted: %d and %d", all, unanswered, accepted[0].Load(), accepted[1].Load())
		if accepted[0].Load() < 50 || accepted[1].Load() < 50 || unanswered > 3 {
			w.Error("the history proves too little")
		}
		testkit.Must(w.T, recorder.Check(0))
		w.west.do("replication status --wait")
		w.west.do("replication verify locks", "are equal")
	})
}

func TestFirstHomeNeedsReplicationInBothDirections(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("archive")
		w.east.root.makeBucket("archive")
		w.west.fails("replication home archive --here --yes", "both directions")
		w.west.do("replication add archive east")
		w.west.fails("replication home archive --here --yes", "both directions")

		w.both("docs")
		w.west.fails("replication failover docs --to east --yes", "has no home")
		w.west.fails("replication failover docs --to north --yes", "not registered")
		w.west.fails("replication failover docs --to east --force --yes", "specify one of")
		w.west.fails("replication home nothing --here --yes", "nothing")
		w.west.fails("replication home docs --here", "Stop writes", "add --yes")
		w.west.do("replication home docs --here --plan", "Stop writes", "objects with SSE-KMS")
		w.east.root.do("PUT docs/early", "no home yet")

		// A write that the other site cannot send yet must arrive before this one opens.
		backlog(w.east, w.west, "docs/lock", "x")
		w.west.do("replication home docs --here --yes --timeout 2m", "this site is the home")
		_, err := w.west.root.try("PUT docs/lock", "second", "If-None-Match", "*")
		testkit.Must(w.T, says(err, "412"))
		w.east.root.rejects("PUT docs/late", "", readOnlyMessage, "west")
		w.east.fails("replication failover docs --to west --cancel --yes", "specify one of")
		w.east.fails("replication home docs --none --yes", "run the command there")
		w.east.shows("replication status", "HOME", "west")

		// A bucket that only receives is never closed, and never closes its sources.
		w.east.root.makeBucket("all")
		w.west.do("replication add docs east/all")
		w.west.root.do("PUT docs/more", "1")
		w.east.root.gets("GET all/more", "1")
		w.east.root.do("PUT all/own", "")

		w.west.do("replication home docs --none --yes")
		w.east.root.do("PUT docs/late", "")
		w.west.root.do("PUT docs/late", "")
	})
}

func TestInterruptedMoveEndsWithOrWithoutTheOperator(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		w.cut()
		w.west.fails("replication failover docs --to east --yes", "nothing was changed")
		w.link()
		backlog(w.west, w.east, "docs/large", "x")
		w.west.fails("replication failover docs --to east --yes --timeout 2s", "cancelled", "--timeout")
		w.west.root.do("PUT docs/open", "again")

		backlog(w.west, w.east, "docs/large", "y")
		w.interrupt("replication failover docs --to east --yes")
		w.west.root.accepts("PUT docs/k")
		w.east.root.rejects("PUT docs/k", "", readOnlyMessage)

		for _, then := range []string{"--cancel", "--to east"} {
			backlog(w.west, w.east, "docs/large", then[2:3])
			w.interrupt("replication failover docs --to east --yes")
			w.west.root.rejects("PUT docs/k", "", readOnlyMessage)
			w.east.root.rejects("PUT docs/k", "", readOnlyMessage)
			w.west.condition("replication-moving", true)
			w.west.do("replication failover docs --yes " + then)
			w.west.condition("replication-moving", false)
		}
		testkit.Must(w.T, says(w.east.root.do("GET docs/large", "")[:3], "ttt"))
		w.east.root.do("PUT docs/k", "")
		w.west.root.rejects("PUT docs/k", "", readOnlyMessage, "east")
		w.west.fails("replication failover docs --cancel", "no move")
		w.west.do("replication failover docs --to east --yes", "already the home")
	})
}

func TestForcedFailoverAndReturnKeepTheWritesOfBothSites(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		w.west.root.do("PUT docs/arrived", "1")
		written := time.Now()
		time.Sleep(30 * time.Second) // the sites exchange their times every ten seconds
		w.cut()
		lost := time.Now()
		w.west.root.do("PUT docs/unsent", "2")
		w.west.root.do("PUT docs/both", "old")
		w.west.powerCut()
		time.Sleep(time.Minute)

		w.east.fails("replication failover docs --force", "add --yes")
		w.east.root.rejects("PUT docs/both", "", readOnlyMessage)
		_, rest, _ := strings.Cut(w.east.do("replication failover docs --force --yes", "may be missing in: docs"), "acknowledged after ")
		until, err := time.Parse(time.RFC3339, strings.Fields(rest)[0])
		if err != nil || until.Before(written) || until.After(lost) {
			w.Errorf("complete until %s (%v), written at %s, lost at %s", until, err, written, lost)
		}
		w.east.root.do("PUT docs/both", "new")

		// The old home closes on first contact.
		w.link()
		w.west.start()
		time.Sleep(4 * time.Second)
		w.west.root.rejects("PUT docs/k", "", readOnlyMessage, "east")
		w.east.root.gets("GET docs/unsent", "2")
		w.west.root.gets("GET docs/both", "new")
		if n := strings.Count(w.east.root.do("GET docs?versions", ""), "<Key>both<"); n != 2 {
			w.Errorf("%d versions of the key that both sites wrote", n)
		}
		w.east.do("replication failover docs --to west --yes")
		w.west.root.do("PUT docs/k", "")
		w.east.root.rejects("PUT docs/k", "", readOnlyMessage, "west")
		w.west.do("replication status --wait")
		w.west.do("replication verify docs", "are equal")
	})
}

// A move that was cancelled does not complete, although it then finds all queues empty.
// Homes with the same number are ordered by their stores, so the test runs in both directions.
func TestCanceledMoveNeverCompletes(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		w.link(netsim.Rule{Latency: netsim.Duration(time.Second)})
		for n, from, to := 0, w.west, w.east; n < 2; n, from, to = n+1, to, from {
			move, result := "replication failover docs --yes --to "+to.name, make(chan error, 1)
			go func() {
				_, err := from.run(move)
				result <- err
			}()
			from.shows("replication home", "MOVING")
			from.do("replication failover docs --cancel")
			testkit.Must(w.T, says(<-result, "another command has changed the home"))
			from.root.do("PUT docs/k", "")
			to.root.rejects("PUT docs/k", "", readOnlyMessage)
			from.do(move)
		}
	})
}
