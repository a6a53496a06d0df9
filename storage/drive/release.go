package drive

import (
	"context"

	"cairn/storage"
)

var _ storage.Releaser = (*Drive)(nil)

// Release implements storage.Releaser.
func (d *Drive) Release(ctx context.Context, pg storage.PGID, epoch storage.Epoch, chunks []storage.ChunkID) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	for len(chunks) > 0 {
		n := min(len(chunks), removalsMax)
		r := d.newRequest(kindRelease)
		r.id.PG, r.epoch = pg, epoch
		for _, c := range chunks[:n] {
			r.removals = append(r.removals, storage.ChunkRemoval{PG: pg, Chunk: c})
		}
		if err := d.do(ctx, r); err != nil {
			return err
		}
		chunks = chunks[n:]
	}
	return nil
}
