package multiraft

import (
	"context"
	"strings"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestRemovalThatIsNotCommitted starts the removal of one of three replicas while another one cannot write to its log,
// and repeats the removal. Until a majority has committed the removal, the replica's data is needed: without it, a
// failure of the leader's drive would lose the last acknowledged writes.
func TestRemovalThatIsNotCommitted(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	cfg := fastConfig()
	cfg.StallTimeout = time.Minute
	c := newCell(t, memfs.New(), 3, cfg)
	c.birth(testGroup(1, 0, 1, 2))
	c.fill(1, 0, 100)
	lead := c.driveOf(c.waitLeader(1))
	slow, leaving := (lead+1)%3, (lead+2)%3
	heal := make(chan struct{})
	c.fs.SetHook(func(op memfs.Op, name string) error {
		if op&memfs.OpSync != 0 && strings.HasPrefix(name, c.dir(slow)+"/") {
			<-heal
		}
		return nil
	})
	c.fill(1, 1000, 100) // the leader and the replica to be removed have these entries
	rid := topology.MakeReplicaID(1, uint64(leaving+1))
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if c.h.RemoveReplica(ctx, 1, rid) == nil {
			t.Error("the removal was acknowledged, although only the leader has written it")
		}
		cancel()
	}
	if n, err := tapeLen(c.h.drive(driveID(leaving)).db(), 1); n < 100 || err != nil { // it learns of no further commits, but its log has all 200 entries
		t.Errorf("%d of 200 commands are left on the drive, %v", n, err)
	}
	close(heal)
	c.retry(func(ctx context.Context) error { return c.h.RemoveReplica(ctx, 1, rid) })
	if n, err := tapeLen(c.h.drive(driveID(leaving)).db(), 1); n != 0 || err != nil {
		t.Errorf("%d commands are left on the drive, %v", n, err)
	}
	if got := c.waitEqual(1, 2); distinct(got) != 200 {
		t.Errorf("%d commands", distinct(got))
	}
	c.close()
}

// TestInterruptedRemovalOfTheLeaderOfTwoVoters removes the leader while it cannot reach the only other voter.
func TestInterruptedRemovalOfTheLeaderOfTwoVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, fastConfig())
		remove := func(at, i int) error {
			return o.cells[at].h.RemoveReplica(testCtx(t, time.Second), 1, o.g.Replicas[i].ID)
		}
		lead := o.leader()
		other, third := (lead+1)%3, (lead+2)%3
		if err := remove(lead, third); err != nil {
			t.Fatal(err)
		}
		o.part([2]int{lead, other})
		if remove(lead, lead) == nil {
			t.Error("want an error while the other voter is unreachable")
		}
		o.restart(lead, 1) // it would otherwise deliver the change late
		o.part()
		wait.Until(t, time.Minute, "the other voter has removed the leader", func() bool {
			return remove(lead, lead) == nil || remove(other, lead) == nil
		})
		o.cells[other].propose(1, "alone")
		for _, c := range o.cells {
			c.close()
		}
	})
}

// TestProofOfARemoval checks which responses of a group prove that it continues without a replica.
func TestProofOfARemoval(t *testing.T) {
	const gone = topology.ReplicaID("gone")
	led := func(leader topology.ReplicaID, term uint64, members ...topology.ReplicaID) GroupStatus {
		st := GroupStatus{Group: 1, Leader: leader, Term: term, Local: true, Replicas: []ReplicaStatus{{ID: gone}}}
		for _, id := range members {
			st.Replicas = append(st.Replicas, ReplicaStatus{ID: id, Member: true})
		}
		return st
	}
	follower, other := led("a", 5, "a"), led("a", 5, "a")
	follower.Local, other.Group = false, 2
	for _, c := range []struct {
		what          string
		before, after GroupStatus
		commit        error
		want          errs.Kind
	}{
		{"committed", led("a", 5, "a", "b"), led("a", 5, "a", "b"), nil, 0},
		{"still a member", led("a", 5, "a", "b", gone), led("a", 5, "a", "b", gone), nil, errs.Conflict},
		{"a member again, after a change of leaders", led("a", 5, "a", "b"), led("b", 6, "a", "b", gone), nil, errs.Conflict},
		{"another leader", led("a", 5, "a", "b"), led("b", 6, "a", "b"), nil, errs.Unavailable},
		{"the same leader, elected again", led("a", 5, "a", "b"), led("a", 7, "a", "b"), nil, errs.Unavailable},
		{"no majority", led("a", 5, "a", "b"), led("a", 5, "a", "b"), errs.New(errs.OutcomeUnknown, "", "", ""), errs.OutcomeUnknown},
		{"no leader", follower, follower, nil, errs.Unavailable},
		{"another group", other, other, nil, errs.Unavailable},
		{"no configuration", led("a", 5), led("a", 5), nil, errs.Unavailable},
	} {
		answers := []GroupStatus{c.before, c.after}
		out, err := ProveRemoval(t.Context(), 1, gone, func(context.Context) (GroupStatus, error) {
			st := answers[0]
			answers = answers[1:]
			return st, nil
		}, func(context.Context) error { return c.commit })
		if errs.KindOf(err) != c.want || (err == nil) != (out.group == 1 && out.replica == gone) {
			t.Errorf("%s: %+v, %v", c.what, out, err)
		}
	}
	h := newCell(t, memfs.New(), 1, fastConfig())
	if err := h.h.DestroyReplica(Removal{}); !errs.Is(err, errs.InvalidArgument) {
		t.Error("without proof:", err)
	}
	h.close()
}
