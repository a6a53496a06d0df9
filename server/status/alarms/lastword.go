package alarms

import (
	"context"
	"slices"

	"cairn/server/status"
)

// WarnOfChange notifies a target of alarms that it may get no more, so that nobody can end its notifications quietly. It does
// nothing for other targets. A target that fails must remain replaceable, so the log has the only trace of that.
func (a *Alarms) WarnOfChange(ctx context.Context, target, store, who string) {
	s, _, err := a.load(ctx)
	if err != nil || !slices.Contains(s.Targets, target) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellWait)
	defer cancel()
	now := a.cfg.Now().UTC()
	a.send(ctx, target, []due{{alarm: status.Alarm{
		ID: "alarms-changed:" + target, Severity: status.Warning, Since: now, Title: "Target " + target + " may get no more alarms",
		Text: who + " is changing or removing it. If that is not intended, an access key may have leaked: see docs/failures/leaked-key.md",
	}}}, store, now)
}
