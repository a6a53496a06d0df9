package failover

import (
	"context"
	"fmt"
	"time"

	"cairn/storage/base/errs"
)

// MayExpire returns Unavailable while restored or recovered settings wait for a confirmation. They can schedule
// deletions that were canceled since, and are overdue now.
func (s *Service) MayExpire(ctx context.Context) error {
	st, err := s.authority(ctx)
	if err == nil && st.era < s.cfg.Meta.Era() { // a node without a lease has kept it from before a recovery
		st, err = s.freshAuthority(ctx)
	}
	if err == nil && st.expiryWaits {
		return errs.New(errs.Unavailable, "", "", "the metadata was restored or recovered, so nothing expires or moves yet: "+
			"see 'cairn confirm --plan'")
	}
	return err
}

// describeExpiry returns a sentence for each setting that deletes or moves data automatically.
func (s *Service) describeExpiry(ctx context.Context) (lines []string, err error) {
	keys, err := s.cfg.Keys.PendingKeys(ctx)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		lines = append(lines, fmt.Sprintf("KMS key %s is scheduled for deletion on %s.", k.ID, k.DeleteAt.UTC().Format(time.DateOnly)))
	}
	buckets, err := s.bucketsOfAnyAccount(ctx)
	for _, b := range buckets {
		if len(b.Lifecycle.GetRules()) > 0 {
			lines = append(lines, fmt.Sprintf("Bucket %s has lifecycle rules.", b.Name))
		}
		if len(b.Tiering) > 0 {
			lines = append(lines, fmt.Sprintf("Bucket %s archives objects with Intelligent-Tiering.", b.Name))
		}
		if h := b.History; h.GetNextMs() != 0 {
			lines = append(lines, fmt.Sprintf("The history of bucket %s is scheduled to shrink from %d to %d days on %s. To keep it, run 'cairn bucket history %s --days %d'.",
				b.Name, h.Days, h.NextDays, time.UnixMilli(h.NextMs).UTC().Format(time.DateOnly), b.Name, h.Days))
		} else if h != nil {
			lines = append(lines, fmt.Sprintf("The history of bucket %s has a period of %d days.", b.Name, b.History.Days))
		}
	}
	return lines, err
}
