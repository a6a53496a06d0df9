package drive

import (
	"github.com/cockroachdb/pebble/v2"
)

// noteSkippedData records that recovery has skipped bytes that may have been acknowledged. The index never knew their
// shards, so only a comparison with other drives finds them.
func (d *Drive) noteSkippedData() error {
	d.skippedData.Store(true)
	return d.index.db.Set([]byte{rowSkipped}, []byte{rowVersion}, pebble.NoSync)
}

func (d *Drive) loadSkippedData() error {
	return d.index.each([]byte{rowSkipped}, rowEnd(rowSkipped), func(_, _ []byte) (bool, error) {
		d.skippedData.Store(true)
		return false, nil
	})
}

// SkippedData reports whether the drive may lack acknowledged shards, because a recovery has skipped damaged data since
// the last AcceptSkippedData.
func (d *Drive) SkippedData() bool { return d.skippedData.Load() }

// AcceptSkippedData records that the store will compare the drive with others. A crash may undo it.
func (d *Drive) AcceptSkippedData() error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	d.skippedData.Store(false)
	return d.index.db.Delete([]byte{rowSkipped}, pebble.NoSync)
}
