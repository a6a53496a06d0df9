package offsite

import (
	"context"
	"fmt"

	"cairn/server/status"
)

// DescribeWaiting returns a sentence for each repository whose rounds and deletes wait for Config.Confirmed.
func (s *Service) DescribeWaiting(ctx context.Context) (lines []string, err error) {
	all, err := s.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range all {
		if a.Backup != nil {
			lines = append(lines, fmt.Sprintf("The off-site backup to %s is paused. After the confirmation, it continues, and deletes "+
				"rounds of this store in that bucket %d days after they were replaced.", a.Location, a.Backup.KeepDays))
		} else if a.getsRounds() {
			lines = append(lines, fmt.Sprintf("The off-site bucket %s gets no rounds. After the confirmation, cairn continues "+
				"to write them, and deletes data there that no round needs.", a.Location))
		}
	}
	if backup := BackupOf(all); backup != nil {
		st, err := s.State(ctx, backup.ID)
		if err != nil {
			return nil, err
		}
		if st.needsLease() && st.Last != nil && st.Last.Totals.TierBytes > 0 {
			lines = append(lines, fmt.Sprintf("The data of tiers is read from the backup. After the confirmation, cairn uses the tiers again, "+
				"and downloads from the backup what they lack, which is up to %s.", status.Bytes(st.Last.Totals.TierBytes)))
		}
	}
	return lines, nil
}
