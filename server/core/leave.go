package core

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/plan"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// PlanLeave returns the consequences of removing drives, a node or a zone now. Errors: NotFound (the name is unknown),
// InvalidRequest (this is no cluster), Unavailable (this node's view of the cluster may be outdated).
func (c *Core) PlanLeave(ctx context.Context, who status.RemovalTarget) (status.RemovalPlan, error) {
	return c.planFor(ctx, who, c.planRemoval)
}

// PlanGiveUp returns the consequences of GiveUp now. Errors: those of PlanLeave.
func (c *Core) PlanGiveUp(ctx context.Context, who status.RemovalTarget) (status.RemovalPlan, error) {
	return c.planFor(ctx, who, func(ctx context.Context, t *topology.Topology, all []plan.Removal) status.RemovalPlan {
		return overview.PlanGiveUp(t, new(c.Status(ctx)), c.Controller.Load(ctx, t), all)
	})
}

func (c *Core) planFor(ctx context.Context, who status.RemovalTarget,
	judge func(context.Context, *topology.Topology, []plan.Removal) status.RemovalPlan) (status.RemovalPlan, error) {
	if why := c.unsure(); why != "" {
		return status.RemovalPlan{}, errs.New(errs.Unavailable, "leave", "", "nothing can be planned now: "+why)
	}
	t := c.Controller.Latest(ctx)
	drives := c.driveStatus(t, c.looks(ctx, t), false)
	all, err := c.leavers(t, drives, who)
	if err != nil {
		return c.finishedRemoval(t, who, err)
	}
	return judge(ctx, t, all), nil
}

// finishedRemoval returns a plan that is done if a name is unknown only because its removal has ended, and otherwise err.
func (c *Core) finishedRemoval(t *topology.Topology, who status.RemovalTarget, err error) (status.RemovalPlan, error) {
	if errs.Is(err, errs.NotFound) && overview.IsRemoved(t, c.nodeID(), who) {
		return status.RemovalPlan{Done: true}, nil
	}
	return status.RemovalPlan{}, err
}

func (c *Core) planRemoval(ctx context.Context, t *topology.Topology, all []plan.Removal) status.RemovalPlan {
	p := overview.PlanRemoval(c.Controller.WithHardware(t), new(c.Status(ctx)), c.Controller.Load(ctx, t), c.cfg.MetaVoters, all)
	for node, hasChanges := range c.Controller.OtherGenerations() {
		// A removal moves only the data that the store knows of, and the operator wipes the node afterwards.
		if hasChanges && slices.ContainsFunc(all, func(r plan.Removal) bool { return r.Node == node }) {
			p.Refused = append(p.Refused, fmt.Sprintf("node %s has changes that a recovery or restore lacks, and a removal would not "+
				"move them. 'cairn recover' shows both sides. To give the changes up, first run 'cairn rejoin %[1]s'", node))
			p.Final = true
		}
	}
	return p
}

// Leave starts to remove drives, a node or a zone, after checking whether the remaining drives can hold the data, or
// cancels the removal. It returns when that is recorded, and may be repeated after the end. Errors, in addition to
// those of PlanLeave: Conflict (the remaining drives cannot hold the data, and force is not set or does not help; a
// node has changes that the store lacks; or it is too late to cancel: nothing is changed), Unavailable.
func (c *Core) Leave(ctx context.Context, who status.RemovalTarget, leaving, force bool) (plan status.RemovalPlan, err error) {
	t := c.Controller.Latest(ctx)
	drives := c.driveStatus(t, c.looks(ctx, t), false)
	all, err := c.leavers(t, drives, who)
	if err != nil {
		if plan, err = c.finishedRemoval(t, who, err); plan.Done && !leaving {
			return status.RemovalPlan{}, errs.New(errs.Conflict, "leave", "", "the removal has ended, so it cannot be canceled")
		}
		return plan, err
	}
	if leaving {
		if plan = c.planRemoval(ctx, t, all); len(plan.Refused) > 0 && (plan.Final || !force) {
			why := strings.Join(plan.Refused, "; ")
			if !plan.Final {
				why += ". The data fits, but leaves little space for uploads: --force starts anyway"
			}
			return plan, errs.New(errs.Conflict, "leave", "", why)
		}
	}
	for _, l := range all {
		if l.Drive.IsZero() {
			err = c.Controller.Leave(ctx, l.Node, leaving)
		} else {
			err = c.Controller.RetireDrive(ctx, l.Drive, leaving)
		}
		if err != nil {
			return plan, errs.Newf(errs.KindOf(err), "leave", "", "%s: %v; repeat the command to continue", l.Name, err)
		}
	}
	return plan, nil
}

// GiveUp drops the data that existed only on drives or nodes that are being removed and are permanently lost; see
// Controller.GiveUp. Errors, in addition to those of Controller.GiveUp: those of PlanLeave.
func (c *Core) GiveUp(ctx context.Context, who status.RemovalTarget) error {
	t := c.Controller.Latest(ctx)
	all, err := c.leavers(t, c.driveStatus(t, c.looks(ctx, t), false), who)
	if err != nil {
		_, err = c.finishedRemoval(t, who, err)
		return err
	}
	return c.Controller.GiveUp(ctx, all...)
}

// addRemovals adds the progress of all removals.
func (c *Core) addRemovals(ctx context.Context, t *topology.Topology, s *status.Status) {
	overview.AddRemovals(t, overview.RemovalSources{
		Load:      func() placement.Load { return c.collector.Load(ctx, t, s.Drives) },
		Undecided: c.Controller.Undecided,
		NodeWaits: func(id topology.NodeID) string { return c.undeliveredAudit(ctx, id) },
	}, s)
}

// leavers returns the drives and nodes that an operator means.
func (c *Core) leavers(t *topology.Topology, drives []status.Drive, who status.RemovalTarget) ([]plan.Removal, error) {
	who.Zone = config.ZoneName(who.Zone)
	return overview.ResolveRemovals(t, c.nodeID(), c.node != nil, drives, who)
}
