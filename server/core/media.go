package core

import (
	"context"
	"strings"

	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
)

// AssignMedia shows the media of the storage classes, plans a change, or records it. The controller then moves the
// data. Errors: as for Protect.
func (c *Core) AssignMedia(ctx context.Context, q status.MediaRequest) (status.MediaPlan, error) {
	places, err := tier.ParseAssignment(q.Assign)
	if err == nil && len(places.Out) > 0 && !q.Plan {
		err = errs.New(errs.InvalidArgument, "media", "", "a bucket needs the permission to export keys: assign it with PUT /v1/media/offsite")
	}
	if err != nil {
		return status.MediaPlan{}, err
	}
	assignment, err := overview.ParseAssignment(places.Media)
	if err != nil {
		return status.MediaPlan{}, err
	}
	s := c.Status(ctx)
	if s.Unsure != "" {
		return status.MediaPlan{}, errs.New(errs.Unavailable, "media", "", "nothing can be planned now: "+s.Unsure)
	}
	t := c.Controller.Latest(ctx)
	hardware, load := c.Controller.WithHardware(t), c.Controller.Load(ctx, t)
	plan, next := overview.PlanMedia(hardware, &s, load, assignment)
	returning, err := c.planPlaces(ctx, &places, &s.Usage, &plan)
	if err != nil {
		return plan, err
	}
	if returning != nil && plan.Refused == "" {
		plan.FillPercent, plan.Refused = overview.PlanReturn(hardware, &s, load, next, returning)
	}
	switch {
	case q.Plan:
		return plan, nil
	case plan.Refused != "":
		return plan, errs.New(errs.Conflict, "media", "", plan.Refused)
	case next.Equal(t.Protection):
		return c.assignPlaces(ctx, &places, plan)
	case len(plan.Lowered) > 0 && !q.Lower:
		return plan, errs.Newf(errs.Conflict, "media", "", "objects in %s will survive fewer failures, so this must be confirmed: add --yes, or lower=true in the admin API", strings.Join(plan.Lowered, ", "))
	}
	if err := c.Controller.SetProtection(ctx, t.Protection, next); err != nil {
		return plan, err
	}
	plan.Changed = true
	c.env.Logger.Info("media of storage classes changed", "media", next.Media, "rewrite_bytes", plan.RewriteBytes)
	return c.assignPlaces(ctx, &places, plan)
}
