package backup

import (
	"context"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/storage/errs"
)

// Protection returns the protection levels that the store had at the time of the backup.
func (b *Backup) Protection(ctx context.Context) (cluster.Protection, error) {
	if len(b.Groups) == 0 {
		return cluster.Protection{}, errs.New(errs.Corrupt, "backup", b.from.String(), "the backup has no rows: choose another one")
	}
	if p := b.Groups[len(b.Groups)-1].Protection; p != nil {
		return *p, nil
	}
	var system sysstate.Described
	err := b.Rows(ctx, len(b.Groups)-1, system.Row)
	return system.Topology().Protection, err
}
