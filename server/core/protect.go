package core

import (
	"context"
	"strings"

	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
)

// Protect shows the protection levels, plans a change of one, or records it. The controller then moves the data. A plan
// contains the reason if the change would be refused. Errors: InvalidArgument, Conflict (refused: nothing is changed),
// Unavailable.
func (c *Core) Protect(ctx context.Context, q status.ProtectRequest) (status.ProtectPlan, error) {
	change, err := overview.ParseLevelChange(q)
	if err != nil {
		return status.ProtectPlan{}, err
	}
	s := c.Status(ctx)
	if s.Unsure != "" {
		return status.ProtectPlan{}, errs.New(errs.Unavailable, "protect", "", "nothing can be planned now: "+s.Unsure)
	}
	t := c.Controller.Latest(ctx)
	plan, next := overview.PlanProtect(c.Controller.WithHardware(t), &s, c.Controller.Load(ctx, t), change)
	switch {
	case q.Plan || q.Level == "":
		return plan, nil
	case plan.Refused != "":
		return plan, errs.New(errs.Conflict, "protect", "", plan.Refused)
	case len(plan.Lowered) > 0 && !q.Lower:
		return plan, errs.Newf(errs.Conflict, "protect", "", "this lowers the protection of %s, so it must be confirmed: add --yes, or lower=true in the admin API", strings.Join(plan.Lowered, ", "))
	case next.Equal(t.Protection):
		return plan, nil
	}
	if err := c.Controller.SetProtection(ctx, t.Protection, next); err != nil {
		return plan, err
	}
	plan.Changed = true
	c.env.Logger.Info("protection level changed", "level", change.Level.String(), "class", change.Class, "rewrite_bytes", plan.RewriteBytes)
	return plan, nil
}
