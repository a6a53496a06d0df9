package collect

import (
	"context"
	"slices"

	"cairn/cluster/meta/sysstate"
	"cairn/server/status"
	"cairn/server/status/alarms"
	"cairn/server/status/conditions"
)

// addUnconfirmedDamage adds the damage that may be missing from a status because its finder does not respond. Each node
// keeps its findings to itself, but their alarms are in the system group.
func (c *Collector) addUnconfirmedDamage(ctx context.Context, s *status.Status) error {
	if s.Unsure != "" || !slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Silent }) {
		return nil
	}
	var open []status.Alarm
	err := c.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		rows, err := r.Identities(sysstate.AlarmsKey)
		if err == nil && rows[0] != nil {
			open, err = alarms.Open(rows[0].Value)
		}
		return err
	})
	s.Redundancy.Unconfirmed = conditions.Unconfirmed(open, s.Nodes)
	return err
}
