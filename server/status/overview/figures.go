package overview

import (
	"strconv"
	"sync"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Figures keeps the last known numbers of drives, so that a drive that is down does not appear to be empty. The zero
// value is ready for use.
type Figures struct {
	sync.Mutex
	last map[string]status.Drive    // by drive ID; Seen is the time of the numbers
	on   map[storage.DriveID]string // see FileSystem
}

// complete saves the numbers of the drives that have reported theirs, and sets those of the others to their last known
// ones. rows contains all drives.
func (f *Figures) complete(rows []status.Drive, now time.Time) {
	f.Lock()
	defer f.Unlock()
	next := make(map[string]status.Drive, len(rows))
	for i := range rows {
		d := &rows[i]
		old, ok := f.last[d.ID]
		switch {
		case d.ID == "":
			continue
		case d.BytesTotal > 0:
			old = *d
			seen := now.UTC().Truncate(time.Second)
			old.Seen = &seen
		case !ok:
			d.Unknown = true
			continue
		default:
			d.Seen, d.FileSystem = old.Seen, old.FileSystem
			d.BytesTotal, d.BytesFree, d.BytesLive, d.BytesDead = old.BytesTotal, old.BytesFree, old.BytesLive, old.BytesDead
			d.Shards, d.Extents = old.Shards, old.Extents
		}
		next[d.ID] = old
	}
	f.last = next
}

// FileSystem identifies the file system that contains the directory of an open drive. Drives of one node with the same
// file system share its space. "" means that it is unknown.
func (f *Figures) FileSystem(fsys vfsx.FS, d *topology.Drive, path string) string {
	f.Lock()
	defer f.Unlock()
	if on, ok := f.on[d.ID]; ok {
		return on // a disk that hangs is not queried repeatedly
	}
	id, err := fsys.StatID(path)
	if err != nil {
		return ""
	}
	if f.on == nil {
		f.on = map[storage.DriveID]string{}
	}
	f.on[d.ID] = strconv.FormatUint(id.Dev, 16)
	return f.on[d.ID]
}
