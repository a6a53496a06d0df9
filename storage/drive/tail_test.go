package drive

import (
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// Only a write of whole sectors bypasses the page cache in one call.
func TestMediumShardOnAnSSDHasItsSectorsToItself(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, Config{FS: fs, Dir: testDir})
		for i, c := range []struct {
			bytes   int
			aligned bool
		}{{1000, false}, {alignedSSDMin + 1000, true}, {1000, false}, {200 << 10, true}} {
			h := header(shardID(1, uint64(1+i), 0))
			testkit.Must(t, d.Append(ctx, h, payload(h.ID, c.bytes), nil))
			at, _, err := d.index.location(appendShardKey(nil, &h.ID))
			testkit.Must(t, err)
			end := firstExtent(t, fs, d).Bytes
			if aligned := at.off%sectorBytes == 0 && end%sectorBytes == 0; aligned != c.aligned {
				t.Errorf("a shard of %d bytes was written from %d to %d", c.bytes, at.off, end)
			}
		}
	})
}
