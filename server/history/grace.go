package history

import (
	"time"

	"cairn/storage"
	"cairn/storage/errs"
)

// CheckGracePeriod returns Unavailable in the first day after a restore or recovery of metadata, unless the operator
// has released the salvage. Old settings can schedule deletions that were canceled since. These are then overdue, and
// would run before the operator can cancel them again.
func (k *Keeper) CheckGracePeriod(day time.Duration) error {
	keepMS := k.Meta.Recovery() // storage.OrphanAge after the restore
	endMS := keepMS + (day - storage.OrphanAge).Milliseconds()
	if keepMS == 0 || k.Meta.Time().ReachedMS(endMS) {
		return nil
	}
	return errs.Newf(errs.Unavailable, "", "", "the metadata was restored or recovered, so nothing expires before %s: "+
		"repeat any later changes of the rules by then", textOfMS(endMS))
}
