package drive

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"cairn/storage/drive/vfsx"
)

// A crash can leave a partly punched hole, which recovery would take for damage. A flush of the index prevents that,
// because recovery then no longer reads there. But a flush spans all keys, so it leads to a compaction whose cost grows
// with the index. The keeper therefore lists the holes in a small file first, and recovery punches them again. Dead
// frames never become live again, so an old list does no harm.
const (
	holeLogName    = "holes"
	holeEntryBytes = 20 // salt (8), extent (4), offset (4), length (4), little endian; a CRC32 of all entries follows
)

// loggedHole is an entry of the hole log. It has the salt of its extent, because numbers can be used again.
type loggedHole struct {
	salt uint64
	dead
}

// writeHoleLog durably replaces the log. rows must contain every row of the clear queue that is not flushed.
func (d *Drive) writeHoleLog(rows []clearRow) error {
	b := make([]byte, 0, len(rows)*holeEntryBytes+crc32.Size)
	for _, r := range rows {
		if e := d.extents.get(r.extent); e != nil {
			b = binary.LittleEndian.AppendUint64(b, e.salt)
			for _, n := range [...]uint32{r.extent, r.off, r.bytes} {
				b = binary.LittleEndian.AppendUint32(b, n)
			}
		}
	}
	return vfsx.ReplaceFile(d.fs, d.fs.PathJoin(d.dir, holeLogName), binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// readHoleLog returns the entries of the log by extent, or none if there is no log.
func (d *Drive) readHoleLog() (map[uint32][]loggedHole, error) {
	f, err := d.fs.Open(d.fs.PathJoin(d.dir, holeLogName))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, cleanRowsMax*holeEntryBytes+crc32.Size))
	if err != nil {
		return nil, err
	}
	le, end := binary.LittleEndian, len(b)-crc32.Size
	if end < 0 || end%holeEntryBytes != 0 || crc32.ChecksumIEEE(b[:end]) != le.Uint32(b[end:]) {
		return nil, errors.New("the file does not match its checksum")
	}
	holes := map[uint32][]loggedHole{}
	for v := range slices.Chunk(b[:end], holeEntryBytes) {
		h := loggedHole{le.Uint64(v), dead{place: place{le.Uint32(v[8:]), le.Uint32(v[12:])}, bytes: le.Uint32(v[16:])}}
		holes[h.extent] = append(holes[h.extent], h)
	}
	return holes, nil
}

// finishHoles punches the logged holes in the part of an extent that recovery is about to read.
func (rc *recovery) finishHoles(e *extentState, f vfsx.File, fileSize int64) error {
	var rows []clearRow
	for _, h := range rc.holes[e.number] {
		if off := int64(h.off); h.salt == e.salt && off >= e.size.Load() && off+int64(h.bytes) <= fileSize {
			rows = append(rows, clearRow{dead: h.dead})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	if _, err := clearFrames(f, rows); err != nil && !vfsx.IsNoSpace(err) { // a full drive must still open
		return err
	}
	return f.SyncData()
}
