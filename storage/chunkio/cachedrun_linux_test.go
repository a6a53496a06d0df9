package chunkio

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"cairn/storage"
	disk "cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// Only real files have direct writes and a page cache.
func TestCachedRunsReturnOnlyIntactShards(t *testing.T) {
	tier.CI(t)
	memory, err := os.MkdirTemp("/dev/shm", "chunkio")
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(memory) })
	for _, dir := range []string{t.TempDir(), memory} {
		c, data := newCluster(t, []int{2, 2, 2}, standard), mebibytes(6)[:5<<20+77]
		c.withDrives(vfsx.OS(), dir)
		refs := c.mustWrite(data)
		for _, off := range []int64{0, 0, 0, 0, 500_000} { // the third read fills the cache
			c.mustRead(refs, data, off, int64(len(data))-2*off)
		}
		d, got := c.plane.cfg.Store(c.group(refs[0]).Drives[0]).(*disk.Drive), make([]byte, 100_000)
		err := d.ReadCachedRun(shardOf(refs[0], 0, 0), 5, false)(got, time.Minute)
		if dir == memory && (err != nil || !bytes.HasPrefix(data, got)) { // other file systems may lack reads without waiting
			t.Errorf("a cached run returned %v or other bytes, want the first shard", err)
		}
		name := filepath.Join(d.Dir(), "extents", "00000001.extent")
		stored, err := os.ReadFile(name)
		testkit.Must(t, err)
		stored[bytes.Index(stored, data[2<<20:][:64])]++
		testkit.Must(t, os.WriteFile(name, stored, 0o600))
		c.mustRead(refs, data, 0, 4*storage.StripeBytes)
		c.idle()
	}
}
