package recovery

import (
	"context"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// The primary of two machines waits at its start for the other one. It has a majority and every write of its generation,
// so it needs no new generation to continue, only the operator's word that the other machine is lost.

// continueTimeout bounds the time in which such a primary begins to serve, and records the other machine as down.
const continueTimeout = time.Minute

// describeWait completes the plan of a store that needs no recovery, if the start of this node waits for other nodes.
func (c *Coordinator) describeWait(plan status.RecoverPlan) status.RecoverPlan {
	for _, id := range c.Controller.AwaitedNodes() {
		plan.Waits, plan.Lost = true, append(plan.Lost, string(id))
	}
	return plan
}

// continueAlone ends the wait for the nodes in the plan, which the operator must have named.
func (c *Coordinator) continueAlone(ctx context.Context, r *assessment, plan status.RecoverPlan, named []string) error {
	if why := r.checkLostNames(plan.Lost, named, true); len(why) > 0 {
		return errs.New(errs.Conflict, "recover", "", strings.Join(why, "; "))
	}
	c.Controller.StopAwaiting()
	c.Logger.Warn("primary continues without the other machine", "lost", strings.Join(plan.Lost, ","))
	if err := c.recordLost(ctx, plan.Lost); err != nil {
		return err
	}
	select {
	case <-c.Controller.Ready():
		return nil
	case <-time.After(continueTimeout):
		return errs.Newf(errs.Unavailable, "recover", "", "this node no longer waits, but is not ready: %s", c.Controller.NotReady())
	}
}

// recordLost keeps later starts from waiting for lost nodes. A recovery needs that too, because a group that has kept its
// majority still lists their replicas.
func (c *Coordinator) recordLost(ctx context.Context, lost []string) error {
	if c.Peers == nil || len(lost) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, continueTimeout)
	defer cancel()
	for {
		err := c.Controller.RecordLostSecondaries(ctx, lost)
		if err == nil {
			return nil
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return errs.Newf(errs.Unavailable, "recover", "", "the store continues without the lost nodes, but could not record that (%v). "+
				"See 'cairn status'", err)
		}
	}
}
