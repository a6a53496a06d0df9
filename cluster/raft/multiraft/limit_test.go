package multiraft

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// slowAppends is a Transport on which a round trip with entries, including the follower's sync, takes a fixed time.
type slowAppends struct {
	end
	round time.Duration
}

func (s slowAppends) AppendEntries(ctx context.Context, e Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	if len(req.Entries) > 0 {
		time.Sleep(s.round)
	}
	return s.end.AppendEntries(ctx, e, req)
}

// TestCommandsPerRoundAreLimitedByMessageSize checks the limit of one group in docs/reference/benchmarks.md: a follower gets one
// message at a time, so the size of that message limits the rate.
func TestCommandsPerRoundAreLimitedByMessageSize(t *testing.T) {
	const round, writers, each = 5 * time.Millisecond, 1536, 6
	bubble.Test(t, func(t *testing.T) {
		n := &net{cut: map[[2]int]bool{}}
		var cells []*cell
		for i := range 2 {
			c := newCell(t, memfs.New(), 0, Config{Remote: slowAppends{end{n, i}, round}})
			defer c.close()
			if err := c.h.AddDrive(c.drive(i)); err != nil {
				t.Fatal(err)
			}
			cells = append(cells, c)
			n.mu.Lock()
			n.hosts = append(n.hosts, c.h)
			n.mu.Unlock()
		}
		cells[0].birth(testGroup(1, 0))
		r := replicaOn(1, 1, 2)
		if err := cells[1].h.CreateReplica(1, r); err != nil {
			t.Fatal(err)
		}
		if err := cells[0].h.AddReplica(testCtx(t, time.Minute), 1, r); err != nil {
			t.Fatal(err)
		}
		began, ctx := time.Now(), testCtx(t, time.Minute)
		var wg sync.WaitGroup
		for range writers {
			wg.Go(func() {
				for range each {
					if _, err := cells[0].h.Propose(ctx, 1, []byte("command")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		rounds := int(time.Since(began) / round)
		t.Logf("%d commands in %d rounds", writers*each, rounds)
		if rounds < writers*each/1024 || rounds > writers*each/256 { // the first and last rounds are not full
			t.Error("want up to 512 commands in each round, and at least 256 on average")
		}
	})
}
