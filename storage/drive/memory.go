package drive

import "cairn/storage"

// Memory returns what the drive knows about the store, independently of the metadata: the latest known epoch of each
// placement group, and the latest creation time of a chunk on the drive (range time, Unix ms).
func (d *Drive) Memory() (epochs map[storage.PGID]storage.Epoch, bornMS int64, err error) {
	if err := d.enter(); err != nil {
		return nil, 0, err
	}
	defer d.gate.Leave()
	epochs = map[storage.PGID]storage.Epoch{}
	err = d.index.each([]byte{rowEpoch}, rowEnd(rowEpoch), func(k, v []byte) (bool, error) {
		e, err := parseNumberRow(v)
		epochs[storage.PGID(keyNumber(k))] = storage.Epoch(e)
		return true, err
	})
	if err != nil {
		return nil, 0, d.readFailed("drive.memory", err)
	}
	born, err := d.index.youngest()
	if err != nil {
		return nil, 0, d.readFailed("drive.memory", err)
	}
	return epochs, int64(born), nil
}
