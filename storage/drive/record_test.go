package drive

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
)

// ZFS, and Btrfs with compression, lose a whole record to one bad sector.
func TestLostRecordHidesOnlyTheShardsInIt(t *testing.T) {
	for name, c := range map[string]struct{ off, bytes int64 }{
		"the first 128 KiB":   {0, 128 << 10},
		"the first MiB":       {0, 1 << 20},
		"1 MiB in the middle": {1 << 20, 1 << 20},
		"the end":             {2 << 20, 800 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			m, path, frames := crashedWithShards(t, 300)
			for off := c.off; off < c.off+c.bytes; off += sectorBytes {
				breakSector(t, m, path, off)
			}
			d := open(t, Config{FS: m, Dir: testDir})
			for _, f := range frames {
				if f.Off >= c.off+c.bytes || f.Off+f.Bytes <= c.off {
					holds(t, d, f.Header.ID, sectorShardBytes)
				}
			}
			if !d.SkippedData() {
				t.Error("no data counts as skipped, want the store to be told")
			}
		})
	}
}

func TestExtentThatAClientHasStoredIsNotTakenForALostOne(t *testing.T) {
	const frameAt = 2 * sectorBytes
	inner, data := header(shardID(1, 7, 0)), []byte("inner")
	frame := extent.AppendShard(nil, &inner, data)
	extent.Seal(frame, 1, fileHeaderBytes, fileHeaderBytes)
	object := append(append(make([]byte, frameAt), frame...), data...)

	m := newMem(t)
	d := told(t, Config{FS: m, Dir: testDir})
	testkit.Must(t, d.keeper.seal(d.extents.get(1)))
	testkit.Must(t, d.Append(ctx, header(shardID(1, 1, 0)), object, nil))
	m = m.KillClone()
	breakSector(t, m, d.extentPath(2), 0)
	breakSector(t, m, d.extentPath(2), fileHeaderBytes)
	if n := open(t, Config{FS: m, Dir: testDir}).Stats().Shards; n != 0 {
		t.Errorf("the drive has %d shards, want none from inside an object", n)
	}
}

func TestReusedNumberGetsAnotherSaltIfTheHoleLogNamesIt(t *testing.T) {
	m := newMem(t)
	d := told(t, Config{FS: m, Dir: testDir})
	testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	old := extent.RelatedSalt(d.extents.get(1).salt, 1, 2)
	testkit.Must(t, d.Close())
	entry := make([]byte, holeEntryBytes)
	binary.LittleEndian.PutUint64(entry, old)
	binary.LittleEndian.PutUint32(entry[8:], 2)
	testkit.Must(t, vfsx.ReplaceFile(m, testDir+"/"+holeLogName, binary.LittleEndian.AppendUint32(entry, crc32.ChecksumIEEE(entry))))

	d = told(t, Config{FS: m, Dir: testDir})
	testkit.Must(t, put(d, shardID(1, 2, 0), 100))
	if d.extents.get(2).salt == old {
		t.Error("the new extent has the salt in the hole log, want another one, so that no recovery makes those holes in it")
	}
}
