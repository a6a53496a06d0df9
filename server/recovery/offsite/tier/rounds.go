package tier

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"cairn/cluster/meta/rangestate"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage/topology"
)

// A round uploads the changed metadata of the whole store, which can be far more than a trickle of data. So moves of less than
// bytesWorthARound get spareRounds at once, and then one for each spareEvery (in units of Config.Every).
const (
	bytesWorthARound = 256 << 20
	spareRounds      = 10
	spareEvery       = 6 * 60
)

// roundRequests contains the repositories that need a round because of moves. Local chunks are freed only after it.
type roundRequests struct {
	owed  map[repository.ID]bool
	bytes map[repository.ID]uint64 // that have moved there since the last request
	spare *rate.Limiter
	last  time.Time
}

func newRoundRequests(every time.Duration) roundRequests {
	spare := rate.NewLimiter(rate.Every(spareEvery*every), spareRounds)
	return roundRequests{owed: map[repository.ID]bool{}, bytes: map[repository.ID]uint64{}, spare: spare}
}

// requestRounds requests the rounds that are owed. Each reads all metadata, so they are rare while a pass continues.
func (m *Mover) requestRounds(ctx context.Context) error {
	const pauseInPass = 10 // in units of Config.Every
	pause := m.cfg.Every
	if m.pass != nil {
		pause *= pauseInPass
	}
	if time.Since(m.rounds.last) < pause || (m.pass != nil && time.Since(m.pass.began) < pause) {
		return nil
	}
	for id := range m.rounds.owed {
		isTier := slices.Contains(slices.Collect(maps.Values(m.places)), id)
		if isTier && m.rounds.bytes[id] < bytesWorthARound && !m.rounds.spare.Allow() {
			continue
		}
		if err := m.requestRound(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

func (m *Mover) requestRound(ctx context.Context, id repository.ID) error {
	if _, err := m.cfg.Offsite.RequestRound(ctx, id); err != nil {
		return err
	}
	delete(m.rounds.owed, id)
	delete(m.rounds.bytes, id)
	m.rounds.last = time.Now()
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
