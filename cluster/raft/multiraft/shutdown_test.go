package multiraft

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// A new leader can be stopped while its barrier is committed but not applied yet. If raft is shut down at that moment,
// it never answers the barrier. The replica must stop nevertheless.
func TestStoppedBeforeItsBarrierIsApplied(t *testing.T) {
	for _, destroy := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			c := newCell(t, memfs.New(), 1, Config{AppendEntriesMax: 1})
			g := testGroup(1, 0)
			c.birth(g)
			for i := range 30 {
				c.propose(1, fmt.Sprint(i))
			}
			old, oldFS := c.h, c.fs
			defer func() {
				if err := old.Close(); err != nil {
					t.Error(err)
				}
			}()
			c.fs = oldFS.CrashClone(1) // so that all entries have to be applied again
			held := make(chan struct{})
			c.cfg.NewStateMachine = func(g topology.GroupID) StateMachine {
				return &tape{g: g, spoil: func(topology.Entry) error { <-held; return nil }}
			}
			c.start()
			time.Sleep(10 * time.Second) // it leads, and waits for its first entry to be applied
			stopped := make(chan error, 1)
			began := time.Now()
			go func() {
				if destroy {
					stopped <- c.h.DestroyReplica(Removal{group: 1, replica: g.Replicas[0].ID})
				} else {
					stopped <- c.h.Close()
				}
			}()
			time.Sleep(1500 * time.Millisecond)
			close(held)
			if err := <-stopped; err != nil || len(c.failed) > 0 {
				t.Errorf("destroy %v: %v, failed drives %v", destroy, err, c.failed)
			}
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("destroy %v: it took %v", destroy, took)
			}
			if destroy {
				c.close()
			}
		})
	}
}

// A replica that does not stop delays callers that want to destroy it only for a limited time.
func TestDestroyIsNotForEver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		held := make(chan struct{})
		hold := false
		cfg := Config{NewStateMachine: func(g topology.GroupID) StateMachine {
			return &tape{g: g, spoil: func(topology.Entry) error {
				if hold {
					<-held
				}
				return nil
			}}
		}}
		c := newCell(t, memfs.New(), 1, cfg)
		g := testGroup(1, 0)
		c.birth(g)
		c.propose(1, "first")
		hold = true
		ctx := testCtx(t, time.Second)
		if _, err := c.h.Propose(ctx, 1, []byte("second")); !errs.Is(err, errs.OutcomeUnknown) {
			t.Fatal(err)
		}
		if err := c.h.DestroyReplica(Removal{group: 1, replica: g.Replicas[0].ID}); !errs.Is(err, errs.Unavailable) {
			t.Errorf("destroyed: %v", err)
		}
		close(held)
		if err := c.h.DestroyReplica(Removal{group: 1, replica: g.Replicas[0].ID}); err != nil {
			t.Error(err)
		}
		c.close()
	})
}

// raft leaves a goroutine that reads the log. Late reads cause no harm.
func TestLogAfterClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 1, fastConfig())
		c.birth(testGroup(1, 0))
		c.fill(1, 0, 3*64)
		r := c.waitLeader(1)
		first, _ := r.view.FirstIndex()
		var l raft.Log
		if err := (logs{r.view, r}).GetLog(first, &l); err != nil || l.Index != first {
			t.Error(l, err)
		}
		c.close()
		if err := (logs{r.view, r}).GetLog(first, &l); err != raft.ErrLogNotFound {
			t.Error(err)
		}
	})
}

// The sender's goroutine receives a snapshot, and may find that the drive has been closed in the meantime.
func TestSnapshotAfterClose(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 1, fastConfig())
		c.birth(testGroup(1, 0))
		r := c.waitLeader(1)
		h := streamHeader{Group: 1, Point: point{Index: 1 << 20, Term: 1}}
		if err := r.checkInstall(h); err != nil {
			t.Error(err)
		}
		c.close()
		if err := r.checkInstall(h); !errs.Is(err, errs.Closed) {
			t.Error(err)
		}
	})
}
