package chunkio

import (
	"bytes"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	disk "cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// interruption is an empty part of a body that runs a function when all earlier stripes have reached their drives.
type interruption func()

func (f interruption) Read([]byte) (int, error) {
	synctest.Wait()
	f()
	return 0, io.EOF
}

// writeAcross calls fault after three stripes.
func (c *testCluster) writeAcross(data []byte, fault func()) ([]*metapb.ChunkRef, error) {
	body := io.MultiReader(bytes.NewReader(data[:3<<20]), interruption(fault), bytes.NewReader(data[3<<20:]))
	return c.plane.Write(c.t.Context(), WriteRequest{
		Owner: testOwner, Class: storage.Standard, Size: int64(len(data)), Body: body, BirthMS: func() int64 { return 1000 },
	})
}

func TestLongChunkIsSyncedOnceOnEachDrive(t *testing.T) {
	for _, zones := range [][]int{{1}, {6}, {2, 2, 2}} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(t, zones, standard, withClock)
			drives := c.withDrives(memfs.New(), "/d")
			c.mustWrite(mebibytes(5))
			for _, d := range drives {
				if s := d.Stats(); s.Batches != 2 || s.Shards != 5 {
					t.Errorf("in %v, a drive has %d shards after %d syncs, want 5 after one each for epochs and chunk", zones, s.Shards, s.Batches)
				}
			}
		})
	}
}

// A drive syncs by itself while a client pauses. The final sync must not be content with those stripes.
func TestLastStripeSurvivesAPowerCutAfterTheOthersWereSynced(t *testing.T) {
	for _, zones := range [][]int{{1}, {2, 2, 2}} {
		bubble.Test(t, func(t *testing.T) {
			c, fs, data := newCluster(t, zones, standard, withClock), memfs.New(), mebibytes(4)
			drives := c.withDrives(fs, "/d")
			refs, err := c.writeAcross(data, func() {
				time.Sleep(2 * time.Second)
				for _, d := range drives {
					if _, shards := d.Held(); shards != 3 {
						t.Fatalf("in %v, a drive has synced %d stripes during the pause, want 3", zones, shards)
					}
				}
			})
			if err != nil || len(refs) != 1 || refs[0].Missing != 0 {
				t.Fatalf("in %v, the write returned %v and %v, want one chunk with all shards", zones, refs, err)
			}
			c.withDrives(fs.CrashClone(1), "/d")
			if lost, err := c.plane.CheckChunk(t.Context(), testOwner, refs[0]); lost != 0 || err != nil {
				t.Fatalf("in %v, a power cut has lost the shards %b (%v), want none", zones, lost, err)
			}
			c.mustRead(refs, data, 0, int64(len(data)))
		})
	}
}

func TestShardsThatMissTheLastSyncAreRecordedAsMissing(t *testing.T) {
	tier.CI(t)
	for name, fault := range map[string]memfs.Fault{
		"failed sync":  {Ops: memfs.OpSync, Path: "/d/0/extents", Err: syscall.EIO},
		"hanging sync": {Ops: memfs.OpSync, Path: "/d/0/extents", Delay: time.Minute},
		"full drive":   {Ops: memfs.OpWrite, Path: "/d/0/extents", Times: 1, Err: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, fs, data, began := newCluster(t, []int{2, 2, 2}, standard, withClock), memfs.New(), mebibytes(5), time.Now()
				if name == "full drive" { // the rest needs a group without that drive
					c = newCluster(t, []int{3, 2, 2}, standard, withClock)
				}
				c.withDrives(fs, "/d")
				refs, err := c.writeAcross(data, func() { fs.Inject(fault) })
				if err != nil || time.Since(began) > time.Second {
					t.Fatalf("the write returned %v after %v, want success within a second", err, time.Since(began))
				}
				c.withDrives(fs.CrashClone(1), "/d")
				for _, ref := range refs {
					if lost, err := c.plane.CheckChunk(t.Context(), testOwner, ref); lost&^ref.Missing != 0 || err != nil {
						t.Errorf("a power cut has lost the shards %b (%v), want at most %b", lost, err, ref.Missing)
					}
				}
			})
		})
	}
}

func TestWriteFailsIfTheLastSyncLacksAQuorum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, fs := newCluster(t, []int{2, 2, 2}, standard, withClock), memfs.New()
		c.withDrives(fs, "/d")
		_, err := c.writeAcross(mebibytes(5), func() { fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "extents", Err: syscall.EIO}) })
		if !errs.Is(err, errs.Unavailable) {
			t.Errorf("the write returned %v, want Unavailable", err)
		}
	})
}

func TestZoneThatLostUnsyncedShardsIsRebuiltBeforeTheResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := newCluster(t, []int{2, 2, 2}, standard, withClock), mebibytes(5)
		restarted := c.withDrives(memfs.New(), "/d")
		drives := c.withDrives(memfs.New(), "/d")
		refs, err := c.writeAcross(data, func() {
			for _, d := range c.order[:2] {
				drives[d.ID] = restarted[d.ID]
			}
		})
		testkit.Must(t, err)
		if lost, err := c.plane.CheckChunk(t.Context(), testOwner, refs[0]); lost != 0 || err != nil {
			t.Errorf("the shards %b are missing (%v), want none", lost, err)
		}
	})
}

func TestGroupsWithoutASpareShardSyncEachStripe(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2}, standard, withClock)
		c.withDrives(memfs.New(), "/d")
		_, err := c.writeAcross(mebibytes(5), func() {
			if _, shards := c.plane.cfg.Store(c.order[0].ID).(*disk.Drive).Held(); shards != 3 {
				t.Errorf("a mirror has synced %d of three stripes, want all", shards)
			}
		})
		testkit.Must(t, err)
	})
}

func TestSharedMachinesAndDisksLeaveNoSpareShard(t *testing.T) {
	g, top := &group{}, &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
	for i := range byte(6) {
		d := topology.Drive{ID: storage.DriveID{i + 1}, Node: topology.NodeID(rune('a' + i))}
		top.Drives[d.ID], g.drives = d, append(g.drives, &drive{id: d.ID})
	}
	for shared, layout := range map[string]topology.Layout{
		"nothing":   {},
		"a machine": {Hosts: map[topology.NodeID]topology.NodeID{"b": "a"}},
		"a disk":    {Disks: map[storage.DriveID]storage.DriveID{{2}: {1}}},
	} {
		top.Protection.Layout = layout
		if got, want := needsEveryShardAfterLoss(top, g, 0b111111, 4), shared != "nothing"; got != want {
			t.Errorf("4+2 with two shards that share %s needs every shard after a loss: %v, want %v", shared, got, want)
		}
	}
}

// Behind a write cache, writes return immediately, and a sync takes the time for all of them.
func TestSlowDriveBehindAWriteCacheSyncsInTime(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		c, fs := newCluster(t, []int{6}, standard, withClock), memfs.New()
		var synced, written atomic.Int64
		c.withDrives(writeCache{fs, &written}, "/d")
		fs.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpSync && strings.HasPrefix(path, "/d/0/extents") {
				time.Sleep(time.Duration(written.Load()-synced.Swap(written.Load())) * time.Second / (10 << 20))
			}
			return nil
		})
		data := mebibytes(12)
		c.mustWrite(data) // the drive was fast until now
		time.Sleep(time.Minute)
		if refs := c.mustWrite(data); len(refs) != 1 || refs[0].Missing != 0 {
			t.Errorf("the write has the chunks %v, want one with all shards", refs)
		}
	})
}

// writeCache counts the bytes that are written to the first drive.
type writeCache struct {
	vfsx.FS
	written *atomic.Int64
}

type cachedWrites struct {
	vfsx.File
	written *atomic.Int64
}

func (fs writeCache) CreateFile(name string) (vfsx.File, error) {
	f, err := fs.FS.CreateFile(name)
	if err == nil && strings.HasPrefix(name, "/d/0/") {
		f = cachedWrites{f, fs.written}
	}
	return f, err
}

func (f cachedWrites) WriteV(off int64, bufs [][]byte) (int64, error) {
	n, err := f.File.WriteV(off, bufs)
	f.written.Add(n)
	return n, err
}
