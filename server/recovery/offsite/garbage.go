package offsite

import (
	"context"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
)

// garbageDelay is how long deleted data stays readable for a running backup round. Only the progress of the round depends
// on it: a round that misses data reads its range again.
const garbageDelay = 15 * time.Minute

// Needed is garbage.Config.Needed. The local copy of data that has moved to a repository stays until a complete round
// there has seen its garbage row, and so names the data.
func (s *Service) Needed(ctx context.Context, g topology.GroupID) func(garbage.Row) bool {
	states, backingUp, now := map[repository.ID]*State{}, false, s.cfg.Now()
	all, _ := s.Attachments(ctx) // without a state, moved data stays
	for _, a := range all {
		if st, err := s.State(ctx, a.ID); err == nil {
			states[a.ID] = st
			backingUp = backingUp || (a.Backup != nil && st.Running.IsCurrent(now))
		}
	}
	return func(r garbage.Row) bool {
		if id := repository.ID(r.Row.GetRepository()); id != 0 && (states[id] == nil || r.ID.Seq > states[id].Released[g]) {
			return true
		}
		return backingUp && now.Sub(time.UnixMilli(r.Row.GetAtMs())) < garbageDelay
	}
}
