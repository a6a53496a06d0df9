package repair

import (
	"sync"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage"
)

// Missed is what Rows has learned about the shards that writes have missed. A repair row says only how many a chunk
// lacks. Those of drives that are down or being rebuilt are no further loss, and must not count twice against the
// protection.
type Missed struct {
	Ranges []cluster.GroupID `json:"ranges,omitempty"` // in which every row has been tried; read-only
	// AfterMS is LatestFailureMS of the topology at the start of those attempts.
	AfterMS int64 `json:"after_ms,omitempty"`
	// OnWorking is the most shards that one chunk may lack on drives that are up and complete.
	OnWorking int `json:"on_working,omitempty"`
}

// LatestFailureMS returns when the last of the drives that are down now was recorded so, or 0 if none is down.
func LatestFailureMS(t *cluster.Topology) (ms int64) {
	for _, d := range t.Drives {
		if d.State == cluster.DriveDown {
			ms = max(ms, d.DownSinceMS)
		}
	}
	return ms
}

// Missed returns what the attempts so far have shown. It is safe for concurrent use.
func (w *Rows) Missed() Missed {
	m := &w.missed
	m.mu.Lock()
	defer m.mu.Unlock()
	return Missed{m.done.Ranges, m.done.AfterMS, max(m.repaired, m.unrepaired)}
}

// missedTracker follows the scans and attempts of Rows.
type missedTracker struct {
	mu         sync.Mutex
	scan, done Missed // the latest scan, and the latest one after which no row was left to try
	repaired   int    // OnWorking of the chunks that were repaired since then: the rows that wait may be like them
	unrepaired int    // OnWorking of the others, since a scan has last found no row
}

func (m *missedTracker) scanned(t *cluster.Topology, ranges []cluster.GroupID, rows int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scan = (Missed{Ranges: ranges, AfterMS: LatestFailureMS(t)}); rows == 0 {
		m.unrepaired = 0
	}
}

func (m *missedTracker) allTried() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done, m.repaired = m.scan, 0
}

func (m *missedTracker) tried(t *cluster.Topology, ref *metapb.ChunkRef, repaired bool) {
	pg, n := t.PGs[storage.PGID(ref.Pg)], 0
	for _, i := range indexesOf(ref.Missing) {
		rebuilding := i < len(pg.DirtySince) && pg.DirtySince[i] != 0 && (i >= len(pg.Previous) || !active(t, pg.Previous[i]))
		if i >= len(pg.Drives) || active(t, pg.Drives[i]) && !rebuilding {
			n++
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if repaired {
		m.repaired = max(m.repaired, n)
	} else {
		m.unrepaired = max(m.unrepaired, n)
	}
}
