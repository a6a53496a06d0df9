package tier

import (
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage/topology"
)

// roundRequests contains the repositories that need a round because of moves. Local chunks are freed only after it.
type roundRequests struct {
	owed map[repository.ID]bool
	last time.Time
}

// requestRounds requests the rounds that are owed. Each reads all metadata, so they are rare while a pass continues.
func (m *Mover) requestRounds(ctx context.Context) error {
	const pauseInPass = 10 // in units of Config.Every
	pause := m.cfg.Every
	if m.pass != nil {
		pause *= pauseInPass
	}
	if time.Since(m.rounds.last) < pause || m.pass != nil && time.Since(m.pass.began) < pause {
		return nil
	}
	for id := range m.rounds.owed {
		if _, err := m.cfg.Offsite.RequestRound(ctx, id); err != nil {
			return err
		}
		delete(m.rounds.owed, id)
		m.rounds.last = time.Now()
	}
	return nil
}

// findOwedRounds finds the requests that an earlier leader of a range may have lost, from the garbage that waits for them.
func (m *Mover) findOwedRounds(ctx context.Context, g topology.GroupID, states map[repository.ID]*offsite.State) error {
	const pageRows = 1000
	for after := (rangestate.GarbageItem{}); ; {
		var page []rangestate.GarbageItem
		err := m.cfg.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			page, err = v.Garbage(after.Seq, after.N, pageRows)
			return err
		})
		for _, after = range page {
			if id := repository.ID(after.Row.GetRepository()); states[id] != nil && after.Seq > states[id].Released[g] {
				m.rounds.owed[id] = true
			}
		}
		if err != nil || len(page) < pageRows {
			return err
		}
	}
}
