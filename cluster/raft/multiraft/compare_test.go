package multiraft

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// Two callers that request snapshots at future indexes do not interfere with each other.
func TestTwoCaptures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, Config{})
		c.birth(testGroup(1, 0, 1, 2))
		c.propose(1, "first")
		time.Sleep(5 * time.Second)
		replicas := c.h.group(1, false).replicas()
		at := replicas[0].applied.Load() + 5
		done := make(chan bool, 1)
		go func() {
			snaps := passing(t.Context(), replicas, at)
			for _, s := range snaps {
				if p, err := readApplied(s, 1); err != nil || p.Index != at {
					t.Errorf("a snapshot at %d: %v", p.Index, err)
				}
			}
			closeSnapshots(snaps)
			done <- len(snaps) == 3
		}()
		synctest.Wait()
		if snaps := passing(t.Context(), replicas, at+1); snaps != nil {
			t.Error("the second caller got snapshots")
			closeSnapshots(snaps)
		}
		for i := range 10 {
			c.propose(1, fmt.Sprint(i))
		}
		select {
		case ok := <-done:
			if !ok {
				t.Error("the first caller got no snapshots")
			}
		case <-time.After(captureWait + time.Second):
			t.Error("the first caller waits for what nobody gives it")
			return // it never returns
		}
		c.close()
	})
}

// A comparison of replicas in progress does not delay the closing of a host.
func TestCloseEndsContents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, Config{})
		c.birth(testGroup(1, 0, 1, 2))
		c.propose(1, "first")
		time.Sleep(5 * time.Second)
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.h.Propose(ctx, 1, []byte("more"))
				time.Sleep(90 * time.Millisecond)
			}
		})
		time.Sleep(300 * time.Millisecond)
		done := make(chan error, 1)
		go func() {
			_, err := c.h.Contents(t.Context(), 1)
			done <- err
		}()
		time.Sleep(700 * time.Millisecond) // it waits for the replicas to reach an index
		stop()
		writer.Wait()
		began := time.Now()
		c.close()
		if took := time.Since(began); took > time.Second || len(c.failed) > 0 {
			t.Errorf("Close took %v, failed drives %v", took, c.failed)
		}
		if err := <-done; !errs.Is(err, errs.Unavailable) {
			t.Errorf("Contents: %v", err)
		}
	})
}

// TestContentsWhileAReplicaLeaves: the removal of one replica must not end the comparison of the others.
func TestContentsWhileAReplicaLeaves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, Config{})
		c.birth(testGroup(1, 0, 1, 2))
		c.propose(1, "first")
		defer c.close()
		time.Sleep(5 * time.Second)
		g := c.h.group(1, false)
		leaves := g.replicas()[slices.IndexFunc(g.replicas(), func(r *replica) bool { return r != g.leader.Load() })]
		c.propose(1, "second") // followers apply it later, and Contents waits for that
		var remover sync.WaitGroup
		remover.Go(func() {
			time.Sleep(time.Millisecond)
			if err := c.h.RemoveReplica(t.Context(), 1, leaves.id); err != nil {
				t.Error(err)
			}
		})
		all, err := c.h.Contents(t.Context(), 1)
		remover.Wait()
		if all = slices.DeleteFunc(all, func(c Content) bool { return c.ID == leaves.id || c.Hash == nil }); err != nil || len(all) != 2 {
			t.Errorf("%d of the 2 other replicas were read: %v", len(all), err)
		}
	})
}
