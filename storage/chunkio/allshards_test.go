package chunkio

import (
	"bytes"
	"io"
	"testing"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestReadAllShardsReadsEachShardOnce(t *testing.T) {
	for _, size := range []int{50, 256 << 10, 2<<20 + 77} {
		c := newCluster(t, []int{2, 2, 2}, standard)
		data := testkit.Content(1, size)
		ref := c.mustWrite(data)[0]
		var got bytes.Buffer
		if err := c.plane.ReadAllShards(t.Context(), &got, ref); err != nil || !bytes.Equal(got.Bytes(), data) {
			t.Fatalf("got %d bytes and %v, want the %d written ones", got.Len(), err, size)
		}
		for i := range int(ref.K + ref.M) {
			if d := c.holder(ref, i); d.reads.Load() != int64(len(d.shards)) {
				t.Errorf("got %d reads of shard %d, want %d", d.reads.Load(), i, len(d.shards))
			}
		}
		c.idle()
	}
}

func TestReadAllShardsFailsForAnyShardThatIsNotRight(t *testing.T) {
	for _, fault := range []string{"missing", "corrupt", "different", "down", "hanging"} {
		for size, last := range map[int]int{50: 0, 2<<20 + 77: 2} {
			bubble.Test(t, func(t *testing.T) {
				for i, shards := 0, 1; i < shards; i++ {
					c := newCluster(t, []int{2, 2, 2}, standard)
					ref := c.mustWrite(testkit.Content(1, size))[0]
					shards = int(ref.K + ref.M)
					d, id, hang := c.holder(ref, i), shardOf(ref, last, i), make(chan struct{})
					want := errs.Corrupt
					switch fault {
					case "missing":
						delete(d.shards, id)
						want = errs.NotFound
					case "corrupt":
						d.bad[id] = true
					case "different": // with a checksum that matches
						d.shards[id].bytes[0] ^= 1
					case "down":
						c.recordDown(d.id)
						want = errs.Unavailable
					case "hanging":
						d.set(func(d *fakeDrive) { d.hang, d.deaf = hang, true })
						want = errs.Timeout
					}
					if err := c.plane.ReadAllShards(t.Context(), io.Discard, ref); !errs.Is(err, want) {
						t.Errorf("shard %d of %d bytes is %s: got %v, want %v", i, size, fault, err, want)
					}
					close(hang)
					c.idle()
				}
			})
		}
	}
}
