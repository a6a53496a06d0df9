package shardrpc

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// The tests in this file use simulated time. The data path is on node 1, and node 4 is in its zone.

const mbit = 125_000 // bytes per second

func otherZones() []topology.NodeID { return []topology.NodeID{"2", "5", "3", "6"} }

// limit adds a rule for the links to these nodes.
func (m *machines) limit(rule netsim.Rule, nodes ...topology.NodeID) {
	for _, id := range nodes {
		rule.From = "node:" + string(m.place[id].Node)
		m.holes = append(m.holes, rule)
	}
	if err := m.sim.Set(netsim.Rules{Rules: m.holes}); err != nil {
		m.t.Fatal(err)
	}
}

// moved returns the bytes that f transfers to and from these nodes, and its duration.
func (m *machines) moved(nodes []topology.NodeID, f func()) (bytes int64, took time.Duration) {
	sum := func(id topology.NodeID) int64 {
		t := m.shards.Traffic(id)
		bulk, _ := m.client.Traffic(id)
		return t.Written + t.Read + t.Background + bulk
	}
	for _, id := range nodes {
		bytes -= sum(id)
	}
	began := time.Now()
	f()
	took = time.Since(began)
	time.Sleep(5 * time.Second) // for transfers that were given up
	for _, id := range nodes {
		bytes += sum(id)
	}
	return bytes, took
}

// writeAll writes the data n times in parallel, and expects complete chunks.
func (m *machines) writeAll(n int, data []byte) [][]*metapb.ChunkRef {
	all := make([][]*metapb.ChunkRef, n)
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			refs, err := m.write(m.t.Context(), data, bytes.NewReader(data))
			if all[i] = refs; err != nil || len(refs) != 1 || refs[0].Missing != 0 || refs[0].StripeBytes != storage.StripeBytes {
				m.t.Errorf("a write returned %v and %v, want one complete chunk with ordinary stripes", refs, err)
			}
		})
	}
	wg.Wait()
	return all
}

func testOwner() storage.Owner { return storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{1}} }

// readAll reads a range of each object in parallel.
func (m *machines) readAll(all [][]*metapb.ChunkRef, data []byte, off, n int) {
	var wg sync.WaitGroup
	for _, refs := range all {
		wg.Go(func() {
			got := bytes.NewBuffer(make([]byte, 0, n))
			if err := m.plane.Read(m.t.Context(), got, testOwner(), refs, int64(off), int64(n)); err != nil || !bytes.Equal(got.Bytes(), data[off:off+n]) {
				m.t.Errorf("a read returned %d bytes and %v, want the %d that were written", got.Len(), err, n)
			}
		})
	}
	wg.Wait()
}

func TestFullLinksOnlySlowTransfersDown(t *testing.T) {
	tier.Integration(t)
	const clients = 24
	data := testkit.Content(1, 3<<20)
	for _, rate := range []int64{5 * mbit, 50 * mbit} {
		for _, wasFast := range []bool{false, true} {
			t.Run(fmt.Sprint(rate/mbit, " Mbit/s, was fast: ", wasFast), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					m := newMachines(t)
					m.limit(netsim.Rule{Latency: netsim.Duration(10 * time.Millisecond)}, otherZones()...)
					for i := 0; wasFast && i < 3; i++ {
						m.readAll(m.writeAll(2, data), data, 0, len(data))
					}
					m.limit(netsim.Rule{Bandwidth: rate}, otherZones()...)
					check := func(what string, least int64, slack time.Duration, f func()) {
						moved, took := m.moved(otherZones(), f)
						ideal := time.Duration(least) * time.Second / time.Duration(4*rate)
						t.Logf("%s: %d of %d bytes, %v of %v", what, moved, least, took, ideal)
						most := least * 115 / 100
						if wasFast {
							most += 4 << 20 // hedges may use their advance on reads that were sent before the link was measured again
						}
						if moved > most || took > ideal*115/100+slack {
							t.Errorf("%s moved %d bytes in %v, want about %d in %v", what, moved, took, least, ideal)
						}
					}
					var all [][]*metapb.ChunkRef
					// Reads that begin at the same moment may choose the same link, so they need only beat a single one.
					oneLink := clients << 20 * time.Second / time.Duration(rate)
					check("writes", clients*4<<20, 0, func() { all = m.writeAll(clients, data) })
					check("reads", clients<<20, oneLink*2/3, func() { m.readAll(all, data, 0, len(data)) })
					if held := m.plane.BytesInUse(); held != 0 {
						t.Errorf("%d bytes of buffers are in use, want none", held)
					}
				})
			})
		}
	}
}

func TestLongFastLinkCarriesMoreThanOneConnectionCan(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		m, data := newMachines(t), testkit.Content(1, 8<<20)
		m.limit(netsim.Rule{Latency: netsim.Duration(50 * time.Millisecond)}, otherZones()...)
		m.writeAll(8, data)
		if m.shards.peer("2").appenders[2].number == 0 {
			t.Error("all appends used one lane, want several")
		}
	})
}

func TestReadsAvoidAFarZone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, data, far := newMachines(t), testkit.Content(1, 1<<20), otherZones()[:2]
		m.limit(netsim.Rule{Latency: netsim.Duration(50 * time.Millisecond)}, far...)
		all := m.writeAll(8, data)
		moved, _ := m.moved(far, func() {
			for i := range all { // one at a time, because simultaneous reads spread over links that are not measured yet
				m.readAll(all[i:i+1], data, 0, len(data))
			}
			for _, r := range [][2]int{{0, len(data)}, {10, 1000}, {400_000, 1000}, {200_000, 700_000}} {
				m.readAll(all, data, r[0], r[1])
			}
		})
		if moved >= 1000 {
			t.Errorf("%d bytes came from the far zone, want only pings", moved)
		}
	})
}

func TestReadsLeaveALinkThatTrickles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, data := newMachines(t), testkit.Content(1, 1<<20)
		all := m.writeAll(8, data)
		m.readAll(all, data, 0, len(data))
		m.limit(netsim.Rule{Bandwidth: mbit}, otherZones()[:2]...)
		if _, took := m.moved(nil, func() { m.readAll(all, data, 0, len(data)) }); took > time.Second {
			t.Errorf("the reads took %v, want them to use the other zone within a second", took)
		}
	})
}

func TestRebuildVerifiesShardsWithoutFetchingThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, data := newMachines(t), testkit.Content(1, 3<<20)
		ref := m.writeAll(1, data)[0][0]
		m.limit(netsim.Rule{Bandwidth: 5 * mbit}, otherZones()...)
		for i := range 6 {
			for most, rebuild := range map[int64]func(context.Context, storage.Owner, *metapb.ChunkRef, []int) error{10_000: m.plane.RebuildMissing, 2<<20 + 20_000: m.plane.Rebuild} {
				var err error
				if moved, _ := m.moved(otherZones(), func() { err = rebuild(t.Context(), testOwner(), ref, []int{i}) }); err != nil || moved > most {
					t.Errorf("shard %d: %d bytes crossed zones (%v), want at most %d", i, moved, err, most)
				}
			}
		}
	})
}

func TestTransferMayTakeLongerThanItsTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMachines(t)
		openLanes(t, m.shards, "2")
		m.limit(netsim.Rule{Bandwidth: mbit}, "2")
		s := m.shards.Store("2", m.order[1].drive.ID)
		h, p := shard(1, 2<<20)
		if err := s.Append(t.Context(), h, p, nil); err != nil {
			t.Fatalf("the append failed with %v, want it to take its time", err)
		}
		if err := s.ReadAt(t.Context(), h.ID, 0, p); err != nil {
			t.Errorf("the read failed with %v, want it to take its time", err)
		}
		if link := s.(storage.Remote).ReadLink(); !link.Slow {
			t.Errorf("the link is %+v, want it to be slow", link)
		}
	})
}

func TestBusyNeighborDoesNotHideAHangingDrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{})
		f.hang = make(chan struct{})
		h, p := shard(1, 30_000)
		read, written := make(chan error, 1), async(f.stores[0], 1, len(p))
		go func() { read <- f.stores[0].ReadAt(t.Context(), h.ID, 0, make([]byte, len(p))) }()
		for range 80 {
			<-async(f.stores[1], 1, len(p))
			if err := f.stores[1].ReadAt(t.Context(), h.ID, 0, p); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if len(read) == 0 || !errs.Is(<-read, errs.Timeout) || len(written) == 0 || <-written == nil {
			t.Error("after 8 s, the read and the append should have failed")
		}
	})
}
