package sysstate

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// follow updates a cache, compares the result with the whole topology, and returns what was read.
func (s *sim) follow(c *TopologyCache) (u Update) {
	s.t.Helper()
	got, err := c.Fetch(func(since []byte) (_ Update, err error) {
		u, err = ReadUpdate(s.db, since)
		return u, err
	})
	if want := s.topology(); err != nil || !reflect.DeepEqual(got, want) {
		s.t.Fatalf("the cache has %+v, %v, want %+v", got, err, want)
	}
	return u
}

func TestCacheFollowsRandomCommands(t *testing.T) {
	s, rnd, partial := newSim(t), rand.New(rand.NewPCG(1, 2)), 0
	entries := randomCommands(rnd, 1000)
	for i := range entries {
		if cmd := (&metapb.SysCommand{}); cmd.UnmarshalVT(entries[i].Data) == nil {
			cmd.Version = CommandVersion
			entries[i].Data, _ = cmd.MarshalVT()
		}
	}
	var c TopologyCache
	for len(entries) > 0 {
		n, b := min(len(entries), 1+rnd.IntN(10)), s.db.NewIndexedBatch()
		old, _ := c.Read(s.db)
		before := s.topology()
		if _, err := s.m.Apply(b, entries[:n]); err != nil || b.Commit(pebble.NoSync) != nil {
			t.Fatal("cannot apply the commands:", err)
		}
		if u := s.follow(&c); u.Partial && len(u.Rows.Drives) > 0 {
			partial++
		}
		if !reflect.DeepEqual(old, before) {
			t.Fatal("an update has changed an earlier topology")
		}
		entries = entries[n:]
	}
	if partial == 0 {
		t.Error("no update was partial")
	}
}

func TestCacheReadsEverythingIfChangesAreUnknown(t *testing.T) {
	setState := func(s *sim, drive int, state uint32) uint64 {
		return s.ok(&metapb.SetDriveStateOp{Drive: did(drive), State: state}).Version
	}
	for name, change := range map[string]func(*sim){
		"an earlier format": func(s *sim) { s.format = topology.Format4; setState(s, 2, down) },
		"a missing row":     func(s *sim) { _ = s.db.Delete(changeKey(setState(s, 2, down)), pebble.NoSync) },
		"a damaged row": func(s *sim) {
			_ = s.db.Set(changeKey(setState(s, 2, down)), []byte{0xff}, pebble.NoSync)
			found := false
			if err := Check(s.db, true, func(what, _ string) { found = found || what == "change of the topology 3" }); err != nil || !found {
				t.Errorf("Check does not report the damaged row: %v", err)
			}
		},
		"too many changes": func(s *sim) {
			for range changesKept / 2 {
				setState(s, 2, down)
				setState(s, 2, up)
			}
		},
		"another history with the same version": func(s *sim) { s.db = newSim(t).db; setState(s, 2, down) },
		"an older copy":                         func(s *sim) { s.db = newSim(t).db },
		"a lost replica of the system group":    func(s *sim) { s.ok(&metapb.ReplicaLostOp{Group: 1, Replica: "g1-1"}) },
		"a deleted row": func(s *sim) {
			pg := s.topology().PGs[1]
			pg.Closed = true
			_ = s.db.Set(pgKey(1), mustMarshal(t, PGToRow(&pg)), pebble.NoSync)
			op := &metapb.RemovePGsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: uint64(pg.Epoch)}}}
			s.apply(&metapb.SysCommand{Version: CommandVersion, Id: cid(99), Op: &metapb.SysCommand_RemovePgs{RemovePgs: op}})
		},
	} {
		s, c := newSim(t), &TopologyCache{}
		s.format = topology.Format5
		setState(s, 1, down)
		s.follow(c)
		if change(s); s.follow(c).Partial {
			t.Errorf("%s: got a partial update, want the whole topology", name)
		}
	}
}

func mustMarshal(t testing.TB, m message) []byte {
	data, err := m.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return data
}
