package overview

import (
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// TestRoomLasts: the time at which the drives will be full is known days in advance, even after a restart. Data
// movement and new drives do not count as growth.
func TestRoomLasts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const total = int64(1 << 40)
		top := &topology.Topology{
			Format: topology.FormatNewest, Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{},
		}
		add := func(n byte, zone string) {
			id := storage.DriveID{n}
			top.Drives[id] = topology.Drive{ID: id, Zone: topology.Zone(zone), State: topology.DriveActive}
		}
		add(1, "a")
		add(2, "b")
		used := map[byte]int64{1: total / 2, 2: total / 2}
		spaces := func() *placement.Spaces {
			out := placement.Spaces{}
			for n, bytes := range used {
				out[storage.DriveID{n}] = placement.Space{Total: total, Free: total - bytes}
			}
			return &out
		}
		file := &memFile{}
		fresh := func() *CapacityForecaster {
			return &CapacityForecaster{Topology: func() *topology.Topology { return top }, Spaces: spaces, Now: time.Now, File: file}
		}
		w := fresh()
		pass := func(d time.Duration, aDay int64) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(CapacityInterval) {
				if _, _, err := w.Step(t.Context()); err != nil {
					t.Fatal(err)
				}
				used[1] += aDay / int64(24*time.Hour/CapacityInterval)
			}
		}
		pass(3*24*time.Hour, 0)
		if r := w.TimeToFull(); r != nil {
			t.Errorf("nothing is added: %+v", r)
		}
		pass(2*24*time.Hour, total/20)
		w = fresh()
		r := w.TimeToFull()
		if r == nil || r.Zone != "a" {
			t.Fatalf("%+v", r)
		}
		if left := time.Until(r.Until); left < 7*24*time.Hour || left > 9*24*time.Hour { // 40% are free, and 5% are used per day
			t.Errorf("%v left", left)
		}
		used[3] = total * 9 / 10
		add(3, "a")
		pass(2*time.Hour, 0)
		if r := w.TimeToFull(); r == nil || r.PerDay > total/15 {
			t.Errorf("a drive more is no growth: %+v", r)
		}
		pass(9*24*time.Hour, 0)
		if r := w.TimeToFull(); r != nil || len(w.mu.taken) > 350 {
			t.Errorf("nothing is added any more: %+v, %d times are kept", r, len(w.mu.taken))
		}
		ssd := top.Drives[storage.DriveID{1}]
		ssd.Label, used[3] = topology.SSDLabel, 0
		top.Drives[ssd.ID], top.Protection = ssd, top.Protection.WithMedium(storage.Standard, topology.SSDLabel)
		pass(24*time.Hour, total/20)
		if r := w.TimeToFull(); r == nil || r.Medium != "ssd" || r.Free > total/2 || r.PerDay > total/15 {
			t.Errorf("want a forecast for the SSD alone, got %+v", r)
		}
	})
}

// TestFiguresAreKept: a drive that is down keeps its last known numbers, and a drive that has never reported any is
// unknown, not empty.
func TestFiguresAreKept(t *testing.T) {
	var f Figures
	rows := rowsOf("active", 1<<30)
	f.complete(rows, time.Unix(1000, 0))
	if rows[0].Seen != nil || rows[0].Unknown {
		t.Errorf("%+v", rows[0])
	}
	rows = append(rowsOf("down", 0), rowsOf("down", 0)...)
	rows[1].ID = "another"
	f.complete(rows, time.Unix(2000, 0))
	if d := rows[0]; d.Shards != 7 || d.BytesTotal != 1<<30 || d.Seen == nil || d.Seen.Unix() != 1000 || d.State != "down" {
		t.Errorf("%+v", d)
	}
	if !rows[1].Unknown {
		t.Errorf("%+v", rows[1])
	}
}

func rowsOf(state string, total int64) []status.Drive {
	d := status.Drive{ID: "one", Node: "n", Zone: "a", State: state, BytesTotal: total}
	if total > 0 {
		d.Shards, d.FileSystem = 7, "1"
	}
	return []status.Drive{d}
}

// TestSharedFileSystemCountsOnce: the space of several directories on one file system counts once, in zones and in
// plans. Directories of another node count separately.
func TestSharedFileSystemCountsOnce(t *testing.T) {
	top, rows := yard(t, 300<<20, 3, 1)
	for i := range rows {
		rows[i].FileSystem = "1"
	}
	if z := Zones(top, rows); z[0].BytesTotal != 3<<30 || z[1].BytesTotal != 1<<30 {
		t.Errorf("of three nodes: %+v", z)
	}
	for i := range rows {
		rows[i].Node = "node-1"
	}
	if z := Zones(top, rows); z[0].BytesTotal != 1<<30 || z[0].Drives != 3 || z[1].BytesTotal != 1<<30 {
		t.Errorf("of one: %+v", z)
	}
	first := plan.DriveRemoval(top.Drives[storage.DriveID{1, 1}])
	p := PlanRemoval(top, &status.Status{Drives: rows}, loadOf(top, rows), 0, []plan.Removal{first})
	if len(p.Refused) > 0 || p.Free != 300<<20 {
		t.Errorf("a plan: %+v", p)
	}
}

// memFile is a repair.Progress in memory.
type memFile struct{ b []byte }

func (f *memFile) Load() ([]byte, error) { return f.b, nil }
func (f *memFile) Save(b []byte) error   { f.b = b; return nil }
