package core

import (
	"cmp"
	"context"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// startZone returns the zone with which a node of a cluster starts. The cluster's record of the node replaces it.
func (c *Core) startZone() topology.Zone {
	return cmp.Or(c.zone, controller.LocalZone(c.env.FS, c.cfg.DataDir), config.DefaultZone)
}

// SetZone changes the zone of a node, or of a drive of a single-node store, or only plans that. It returns when the
// change is recorded. Data and voters follow in the background. After an error other than Unavailable, nothing has
// changed. Errors: NotFound, InvalidArgument, InvalidRequest (the other kind of store), Conflict (with the reason).
func (c *Core) SetZone(ctx context.Context, change status.ZoneChange) (p status.ZonePlan, err error) {
	refuse := func(kind errs.Kind, format string, args ...any) (status.ZonePlan, error) {
		return p, errs.Newf(kind, "set-zone", "", format, args...)
	}
	change.Zone = config.ZoneName(change.Zone)
	switch {
	case (change.Node == "") == (change.Drive == ""):
		return refuse(errs.InvalidArgument, "specify either a node or a drive")
	case !config.ValidZone(change.Zone):
		return refuse(errs.InvalidArgument,
			"%q is not a valid name for a zone: use at most 63 letters, digits, dots, dashes and underscores", change.Zone)
	case c.node == nil && change.Node != "":
		return refuse(errs.InvalidRequest, "this server is not a node of a cluster: change the zones of its drives with 'cairn drive set-zone DRIVE ZONE'")
	case c.node != nil && change.Drive != "":
		return refuse(errs.InvalidRequest, "in a cluster, all drives of a node are in its zone: change that with 'cairn cluster set-zone NODE ZONE'")
	}
	s, evidence := c.collector.Status(ctx)
	if s.Unsure != "" {
		return refuse(errs.Unavailable, "a zone cannot be changed now: %s", s.Unsure)
	}
	t := evidence.Topology
	named, err := c.leavers(t, s.Drives, status.RemovalTarget{Node: change.Node, Drive: change.Drive})
	if err != nil {
		return p, err
	}
	target, zone := named[0], topology.Zone(change.Zone)
	if why := overview.ZoneChangeObstacle(t, &s); why != "" && target.Zone != zone {
		return refuse(errs.Conflict, "%s", why)
	}
	p, err = overview.PlanZone(evidence, &s, c.Controller.Load(ctx, t), target, zone, c.cfg.MetaVoters)
	switch {
	case err != nil:
		return refuse(errs.Unavailable, "%v", err)
	case change.Plan || target.Zone == zone:
		return p, nil
	case p.Refused != "":
		return refuse(errs.Conflict, "%s", p.Refused)
	case p.Lowers && !change.Lower:
		return refuse(errs.Conflict, "this lowers the protection, so it must be confirmed: add --yes, or lower=true in the admin API")
	}
	if err := c.Controller.SetZone(ctx, topology.NodeID(change.Node), target.Drive, zone, t.Version); err != nil {
		return p, err
	}
	c.env.Logger.Info("zone changed", "of", target.Name, "from", target.Zone, "to", zone)
	return p, nil
}
