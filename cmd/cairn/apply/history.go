package apply

import (
	"context"
	"fmt"
	"strconv"

	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/status"
)

func historyShape() shape {
	return number("historyDays").withDefault("0").doc("For how many days removed versions are kept.").checked(func(v any) (any, error) {
		if days, err := strconv.Atoi(asText(v)); err != nil || days > objects.HistoryDaysMax {
			return nil, fmt.Errorf("use a number from 0 to %d", objects.HistoryDaysMax)
		}
		return v, nil
	})
}

// getHistoryDays returns the period that was last requested, even if it has not begun.
func (s Store) getHistoryDays(ctx context.Context, bucket string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	h, err := admin.GetHistory.Call(ctx, s.Admin, bucket)
	if !h.NextAt.IsZero() {
		h.Days = h.NextDays
	}
	return strconv.Itoa(h.Days), err
}

func (p *planner) planHistory(b resource) {
	if !b.differs("historyDays") {
		return
	}
	days, _ := strconv.Atoi(b.want.text("historyDays")) // Parse has checked it
	p.add(creating, b.at.in("historyDays"), func(ctx context.Context) error {
		_, err := admin.SetHistory.Call(ctx, p.store.Admin, status.HistoryChange{Bucket: b.name, Days: days})
		return err
	})
}
