package repair

import (
	"math/bits"
	"sync"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Missed is what Rows has learned about the shards that writes have missed. A repair row says only how many a chunk
// lacks. Those of drives that are down or being rebuilt are no further loss, and must not count twice against the
// protection.
type Missed struct {
	Ranges []topology.GroupID `json:"ranges,omitempty"` // in which every row has been tried; read-only
	// AfterMS is LatestFailureMS of the topology at the start of those attempts.
	AfterMS int64 `json:"after_ms,omitempty"`
	// OnWorking is the most shards that one chunk may lack on drives that are up and complete.
	OnWorking int `json:"on_working,omitempty"`
}

// LatestFailureMS returns when the last of the drives that are down now was recorded so, or 0 if none is down.
func LatestFailureMS(t *topology.Topology) (ms int64) {
	for _, d := range t.Drives {
		if d.State == topology.DriveDown {
			ms = max(ms, d.DownSinceMS)
		}
	}
	return ms
}

// Missed returns what the attempts so far have shown. It is safe for concurrent use.
func (w *Rows) Missed() Missed {
	m, t := &w.missed, w.cfg.Cluster.Topology()
	m.mu.Lock()
	defer m.mu.Unlock()
	most := m.repaired
	for pg, l := range m.unrepaired {
		most = max(most, min(l.most, bits.OnesCount64(onWorking(t, pg, l.positions))))
	}
	return Missed{m.done.Ranges, m.done.AfterMS, most}
}

// missedTracker follows the scans and attempts of Rows.
type missedTracker struct {
	mu         sync.Mutex
	scan, done Missed // the latest scan, and the latest one after which no row was left to try
	repaired   int    // OnWorking of the chunks that were repaired since then: the rows that wait may be like them

	// unrepaired has the others, since a scan has last found no row. It keeps their positions, because the first attempts
	// after a failure come before the topology records it.
	unrepaired map[storage.PGID]lacking
}

// lacking sums up the shards that the chunks of a placement group lack on drives that worked at the time of an attempt.
type lacking struct {
	positions uint64 // of all chunks
	most      int    // of one chunk
}

func (m *missedTracker) scanned(t *topology.Topology, ranges []topology.GroupID, rows int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scan = (Missed{Ranges: ranges, AfterMS: LatestFailureMS(t)}); rows == 0 {
		m.unrepaired = nil
	}
}

func (m *missedTracker) allTried() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done, m.repaired = m.scan, 0
}

func (m *missedTracker) tried(t *topology.Topology, ref *metapb.ChunkRef, repaired bool) {
	pg := storage.PGID(ref.Pg)
	positions := onWorking(t, pg, ref.Missing)
	m.mu.Lock()
	defer m.mu.Unlock()
	if repaired {
		m.repaired = max(m.repaired, bits.OnesCount64(positions))
		return
	}
	if m.unrepaired == nil {
		m.unrepaired = map[storage.PGID]lacking{}
	}
	l := m.unrepaired[pg]
	m.unrepaired[pg] = lacking{l.positions | positions, max(l.most, bits.OnesCount64(positions))}
}

// onWorking returns those positions of a group whose drives are not known to be down or being rebuilt.
func onWorking(t *topology.Topology, id storage.PGID, positions uint64) (working uint64) {
	pg := t.PGs[id]
	for _, i := range indexesOf(positions) {
		rebuilding := i < len(pg.DirtySince) && pg.DirtySince[i] != 0 && (i >= len(pg.Previous) || !active(t, pg.Previous[i]))
		if i >= len(pg.Drives) || (active(t, pg.Drives[i]) && !rebuilding) {
			working |= 1 << i
		}
	}
	return working
}
