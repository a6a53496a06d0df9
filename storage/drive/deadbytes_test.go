package drive

import (
	"testing"

	"cairn/storage"
	"cairn/test/testkit"
)

func TestSpaceThatWasReturnedIsNotDead(t *testing.T) {
	const shardBytes = 1 << 20
	cfg := small(newMem(t))
	cfg.ExtentBytes = 64 << 20
	d := told(t, cfg)
	ids := []storage.ShardID{shardID(1, 1, 0), shardID(1, 2, 0), shardID(1, 3, 0)}
	for _, id := range ids {
		testkit.Must(t, put(d, id, shardBytes))
	}
	testkit.Must(t, remove(d, ids[1]))
	returned := func() bool { return d.Stats().DeadBytes < shardBytes/10 }
	eventually(t, "the hole does not count as dead", returned)
	testkit.Must(t, d.Close())
	d = told(t, cfg)
	if !returned() {
		t.Errorf("after a restart, %d bytes are dead, want the hole not to count", d.Stats().DeadBytes)
	}
}
