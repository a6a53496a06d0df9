package drive

import (
	"os"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
)

var _ storage.RunOpener = (*Drive)(nil)

// OpenRun implements storage.RunOpener for SSDs; hard disks must take turns in the loader. The caller gets its own
// descriptors, so a slow receiver delays neither Close nor the removal of an extent. As in ReadCachedRun, a place that
// has become outdated has the same bytes or zeros.
func (d *Drive) OpenRun(id storage.ShardID, count, n int) (places []storage.FilePlace, release func()) {
	if d.cfg.Rotating || d.enter() != nil {
		return nil, nil
	}
	defer d.gate.Leave()
	files := map[uint32]*os.File{}
	release = func() {
		for _, f := range files {
			_ = f.Close() // nothing was written
		}
	}
	shards := d.locateShards(id, count)
	for _, s := range shards {
		if n > int(s.at.payload) || !d.openShard(s.at, files) {
			break
		}
		places = append(places, storage.FilePlace{File: files[s.at.extent], Off: s.at.payloadOff()})
	}
	if len(places) < count {
		release()
		return nil, nil
	}
	d.counters.calls.Add(int64(count))
	d.startPrefetch(shards)
	return places, release
}

// openShard adds the extent of a shard to files, unless it is there, and reports whether the file contains the shard.
func (d *Drive) openShard(at location, files map[uint32]*os.File) (ok bool) {
	d.withExtent(at.extent, func(f vfsx.File) {
		if files[at.extent] == nil {
			own, err := vfsx.OwnDescriptor(f)
			if err != nil {
				return
			}
			files[at.extent] = own
		}
		ok = checkInFile(f, at) == nil
	})
	return ok
}
