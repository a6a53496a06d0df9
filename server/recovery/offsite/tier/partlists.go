package tier

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
)

// A storage.PartList belongs on the drives, wherever the parts are, because salvage reads only drives. So it never moves out, and is in
// a repository only after a restore.

// countStrayBytes returns the data that a restored store has in repositories without a class. No counter includes part lists, so
// a pass looks for them in all buckets whenever this number has changed.
func (p *pass) countStrayBytes(all []*offsite.Attachment, states map[repository.ID]*offsite.State) (bytes int64) {
	if p.cfg.Meta.Era() == 0 {
		return 0
	}
	for _, a := range all {
		if len(a.Classes) == 0 {
			bytes += states[a.ID].OnlyBytes
		}
	}
	return bytes
}

// readPartList adds a part list that a repository has. One that the restored round has lacked must not fail every pass.
func (p *pass) readPartList(ctx context.Context, c *candidate) (more bool, err error) {
	var list *metapb.PartRow
	err = p.cfg.Meta.Read(ctx, c.bucket, c.key, func(v rangestate.Reader) (err error) {
		list, err = v.Part(c.bucket, c.key, c.listOf, storage.PartListNumber)
		return err
	})
	if err == nil && len(repository.PacksOf(list.GetData().GetOffsite())) > 0 {
		p.add(c, partItem(uint64(c.listOf), list, storage.Standard, onDrives))
	}
	return false, err
}
