package repair

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestResyncRemovesOnlyChunksWithATombstoneAndNoRow(t *testing.T) {
	for _, c := range []struct {
		tombstone, row bool
		shards         int
	}{{true, false, 0}, {true, true, 1}, {false, false, 1}} {
		w := newWorld(3, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
		w.put("key", pg, 1000, 0)
		if id := w.Drive(2).Shards()[0].Header.ID; !c.tombstone {
			w.Drive(2).Drop(id)
		} else if err := w.Drive(2).Remove(t.Context(), []storage.ChunkRemoval{{PG: pg, Chunk: id.Chunk}}); err != nil {
			t.Fatal(err)
		}
		if !c.row {
			delete(w.rows, "key")
		}
		w.SetState(1, topology.DriveDown)
		w.SetState(1, topology.DriveActive)
		settle(t, resyncer(w))
		if got := len(w.Drive(1).Shards()); got != c.shards {
			t.Errorf("the drive that returned has %d shards, want %+v", got, c)
		}
	}
}
