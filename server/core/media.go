package core

import (
	"context"
	"strings"

	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
)

// AssignMedia shows the media of the storage classes, plans a change, or records it. The controller then moves the
// data. Errors: as for Protect.
func (c *Core) AssignMedia(ctx context.Context, q status.MediaRequest) (status.MediaPlan, error) {
	assignment, err := overview.ParseAssignment(q.Assign)
	if err != nil {
		return status.MediaPlan{}, err
	}
	s := c.Status(ctx)
	if s.Unsure != "" {
		return status.MediaPlan{}, errs.New(errs.Unavailable, "media", "", "nothing can be planned now: "+s.Unsure)
	}
	t := c.Controller.Latest(ctx)
	plan, next := overview.PlanMedia(c.Controller.WithHardware(t), &s, c.Controller.Load(ctx, t), assignment)
	switch {
	case q.Plan || next.Equal(t.Protection):
		return plan, nil
	case plan.Refused != "":
		return plan, errs.New(errs.Conflict, "media", "", plan.Refused)
	case len(plan.Lowered) > 0 && !q.Lower:
		return plan, errs.Newf(errs.Conflict, "media", "", "objects in %s will survive fewer failures, so this must be confirmed: add --yes, or lower=true in the admin API", strings.Join(plan.Lowered, ", "))
	}
	if err := c.Controller.SetProtection(ctx, t.Protection, next); err != nil {
		return plan, err
	}
	plan.Changed = true
	c.env.Logger.Info("media of storage classes changed", "media", next.Media, "rewrite_bytes", plan.RewriteBytes)
	return plan, nil
}
