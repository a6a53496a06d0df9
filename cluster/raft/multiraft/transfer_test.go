package multiraft

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// transfer transfers the leadership from process l to another one, and checks that proposals continue if the transfer
// fails.
func (o *trio) transfer(l, to int) error {
	o.t.Helper()
	err := o.cells[l].h.TransferLeader(testCtx(o.t, 5*time.Second), 1, o.g.Replicas[to].ID)
	if err != nil {
		synctest.Wait() // raft returns before it accepts proposals again
		if _, perr := o.cells[l].h.Propose(testCtx(o.t, time.Second), 1, []byte("after")); perr != nil {
			o.t.Errorf("after a transfer that failed (%v): %v", err, perr)
		}
	}
	return err
}

// The leadership is not transferred to a voter that is behind, and the attempt costs no proposal. If raft were asked
// twice, it would reject all proposals for as long as the voter is unreachable and, if the term ended in the meantime,
// whenever the replica leads again.
func TestTransferToAVoterAway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		l := o.leader()
		b, c := (l+1)%3, (l+2)%3
		o.cells[l].propose(1, "first")
		time.Sleep(time.Second)
		o.part([2]int{l, b})
		o.cells[l].propose(1, "second")
		for range 3 {
			began := time.Now()
			if err := o.transfer(l, b); !errs.Is(err, errs.Unavailable) {
				t.Errorf("transfer: %v", err)
			}
			if took := time.Since(began); took > o.cells[l].h.cfg.HeartbeatTimeout {
				t.Errorf("refused after %v", took)
			}
		}
		// It loses its leadership and gets it again.
		o.part([2]int{l, b}, [2]int{l, c})
		time.Sleep(5 * time.Second)
		o.part()
		time.Sleep(5 * time.Second)
		if n := o.leader(); n != l {
			if err := o.transfer(n, l); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
		}
		if n := o.leader(); n != l {
			t.Fatalf("%d leads", n)
		}
		o.cells[l].propose(1, "third")
		if err := o.transfer(l, b); err != nil {
			t.Errorf("to a voter that has the log: %v", err)
		}
		o.close()
	})
}

// A voter may become unreachable during a transfer. Then raft keeps a request for the goroutine that sends to it, and
// the next transfer is attempted only after that was processed.
func TestTransferLeavesANote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		l := o.leader()
		b := (l + 1) % 3
		r, to := o.replica(l), o.g.Replicas[b].ID
		o.cells[l].propose(1, "first")
		time.Sleep(time.Second)
		o.part([2]int{l, b})
		o.cells[l].propose(1, "second")
		r.lead.Load().tryTransfer(to) // as if it had just been found to have the complete log
		err := r.ask(t.Context(), opTransfer, func() raft.Future {
			return r.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))
		})
		if err == nil {
			t.Fatal("it took over")
		}
		for range 3 {
			r.notePeer(to, 1<<40)
			if err := o.transfer(l, b); !errs.Is(err, errs.Unavailable) {
				t.Errorf("transfer: %v", err)
			}
		}
		o.part()
		for try := 0; ; try++ {
			time.Sleep(time.Second)
			err := o.transfer(l, b)
			if err == nil {
				break
			}
			if try == 120 {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		if n := o.leader(); n != b {
			t.Errorf("%d leads", n)
		}
		o.close()
	})
}
