// Package drive is one drive: a directory on one file system that stores shards durably. A Drive is
// a storage.ShardStore.
//
// # On disk
//
//	drive.json           identity of the drive (Identity); its inode proves that the directory is still the one that was opened
//	drive.json.mirror    the same bytes, see package mirrored
//	drive.lock           held by the process that uses the drive
//	extents/%08x.extent  shards, tombstones and epochs; the format is package extent's
//	index/               a Pebble without a WAL with the location of each shard in the extents
//	index.rebuild        written when the index is found corrupt or unreadable; the next Open then rebuilds it
//	holes                the holes that were punched last, which recovery completes (holelog.go)
//	ballast              a part of the reserve, which is deleted when the file system is full (ballast.go)
//	probe                written again and again to measure the speed of the drive (Probe)
//	raftlog/, state/     of the metadata plane; not touched here
//
// The extents are the source of truth, and the index can be rebuilt from them. Numbers in the
// index's values are little endian, and those in its keys are big endian. A value begins with a
// version (1):
//
//	'i'                                -> drive id (16): whose index this is
//	's' pg(4) chunk(16) stripe(2) i(1) -> header length (2), extent (4), frame offset (4), payload length (4), CRC32C of each block (4 each)
//	't' pg(4) chunk(16)                -> when it was removed, unix ms (8)
//	'e' pg(4)                          -> epoch (8)
//	'x' extent(4)                      -> flags (1: sealed), salt (8), size (8), live bytes (8), live frames (8), bytes of other frames (8), when the last of them was written (8)
//	'q' number(8)                      -> extent (4), offset (4), length (4), since unix ms (8): a dead frame that still lies in its extent
//	'b' extent(4) offset(4)            -> length (8), BadState (1), reason (text): a range skipped in recovery
//	'k'                                -> nothing; written up to 0.5.0 beside 'b', and now ignored
//
// # Writing
//
// A single goroutine, the writer, drains a bounded queue. For each batch, it appends the queued
// frames to the open extent with one vectored write and one sync, checks that the directory and the
// file still exist, adds the frames to the index, and only then returns to the callers. Callers
// compute checksums and headers beforehand, and payloads are not copied.
//
// A deferred append returns after the write (sync.go). Its frame waits for a later sync, and until
// then, nothing names it: no row, not the size of the extent, and no frame's "synced before". So to
// a recovery, also that of an earlier release, all frames since the last sync are one batch.
//
// A failed write or sync fails the drive, with two exceptions. If the drive is out of space, the
// extent is sealed at its last good byte, and appends return DriveFull. If the process runs out of
// file descriptors or memory, callers get Busy, and the index waits.
//
// The batch that adds frames to the index also updates the size in the extent's row. After a crash,
// a Pebble without a WAL keeps a prefix of its batches. So this row gives the exact offset from
// which the extent must be read again.
//
// # Recovery
//
// Open syncs the data after the sizes in the rows, because a killed process may have left it only
// in the page cache, and reads it from the medium. A frame is known to be synced if a later frame
// says so. Such a frame is accepted by its header. The others, from the last batch, are accepted if
// their payload is intact. All extents are then sealed, and the next write begins a new one: nothing
// is ever written after bytes from a crash. Of two frames of one shard, the later one counts. A
// chunk with a tombstone has none.
//
// Everything that is unreadable or not a valid frame is skipped and recorded as a BadRange. Unless
// it is the torn end of a write, the store is told, and the keeper reads it again: after each
// start, for each scan, before a compaction, and at growing intervals while it is unreadable
// (skipped.go). A file with such an unreadable range is never deleted.
//
// # Removing
//
// Remove writes a tombstone frame, removes the rows of the shards, and adds their locations to the
// queue 'q'. The keeper punches holes there (or writes zeros if the file system cannot do that),
// syncs the extents, and only then removes the rows of the queue. So while the bytes of a removed
// shard can still be found, its tombstone can be found as well. Tombstones are dropped only when
// they are older than storage.TombstoneTTL and than everything in the queue, and a compaction
// copies the others.
//
// An extent with little live data is compacted: its live frames are appended to the open extent,
// and the file is deleted. A reader that comes too late to a location looks it up again. A drive
// tolerates only about as much waste as it has room for clients (reclaim.go).
//
// # Releasing
//
// Release also removes the rows of shards and clears their locations, but leaves no tombstone,
// because the shards may return. It writes a release frame, which applies only to earlier frames.
// That is needed only if the index is rebuilt while some of these are not, or only partly, cleared.
// A compaction clears all of them and drops the release frame.
//
// # Background work
//
// Repair, scrub and data movement mark their calls. While clients use the drive, these calls get at
// most half of its time (share.go). On a drive whose probes read as fast as an SSD, reads and appends are
// paced separately. So the latencies of clients do not have to be watched.
//
// # Read-ahead on SSDs
//
// Long reads load exactly their next shards (prefetch.go), into pages of 4 KiB. Huge pages would make
// cached reads cheaper. But they need a mapping, in which a failing disk can hold up the whole
// process, and one bad sector would make 2 MiB unreadable.
//
// Filling the page cache costs more than the read itself, and a restore of a backup would displace
// hot data. So long reads by this process bypass the cache, and only every third miss of the same run
// fills it (firstread.go). Runs that are sent to other nodes always use the cache.
//
// The shards of concurrent uploads alternate in an extent, so one request cannot read several shards
// of a chunk. Instead, one thread passes several requests to the disk, and waits for all of them.
//
// # Hard disks
//
// With Config.Rotating, the drive avoids seeks. A batch waits briefly for the rest of a run
// (storage.RunBytes) and is sorted by chunk, small batches overwrite zeros (tail.go), and long reads
// load whole runs (readahead.go). The format and the moment of an acknowledgment are the same.
//
// # Why extents
//
// A file per object costs directory updates and several syncs for each PUT. In extents, concurrent
// PUTs share a write and a sync. Frames describe themselves, so the index can be rebuilt from them.
//
// Data in extents is not encrypted here, because objects are encrypted before they arrive. Only the
// object keys in frames are hidden, by a key stream that belongs to the chunk. They keep their
// length, so a compaction can copy a frame as it is.
package drive
