package backup

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Levels are the protection levels of a store, in the words of 'cairn protect'.
type Levels struct {
	Level       string                          `json:"level,omitempty"` // empty if the store had none
	ClassLevels map[storage.StorageClass]string `json:"class_levels,omitempty"`
}

// LevelsOf returns the levels in p.
func LevelsOf(p topology.Protection) Levels {
	l := Levels{Level: p.Store.String(), ClassLevels: map[storage.StorageClass]string{}}
	for class, level := range p.Classes {
		l.ClassLevels[class] = level.String()
	}
	return l
}

// Levels returns the protection levels that the store had at the time of the backup. It needs no key.
func (b *Backup) Levels(ctx context.Context) (Levels, error) {
	if len(b.Groups) == 0 {
		return Levels{}, errs.New(errs.Corrupt, "backup", b.from.String(), "the backup has no rows: choose another one")
	}
	if l := b.Groups[len(b.Groups)-1].Levels; l != nil {
		return *l, nil
	}
	var system sysstate.Described // format 1 has them only in its rows
	err := b.Rows(ctx, len(b.Groups)-1, system.Row)
	return LevelsOf(system.Topology().Protection), err
}
