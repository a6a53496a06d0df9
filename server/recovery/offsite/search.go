package offsite

import (
	"context"
	"fmt"
	"strings"

	"cairn/storage/topology"
)

// Search is how far the repositories have been searched for data that rows lack after a restore or recovery: see relink.
type Search struct {
	Pending []string // the locations that are left
	Ended   int      // how many have been searched
	// UnfoundBytes is the data that a restored round has lacked, and that no search has found so far.
	UnfoundBytes int64
}

func awaitsRelink(all []*Attachment, a *Attachment, st *State, era topology.Era) bool {
	return InUse(all, a, st) && st.Relinked != era
}

// Search asks no provider.
func (s *Service) Search(ctx context.Context) (search Search, err error) {
	all, err := s.Attachments(ctx)
	if err != nil {
		return Search{}, err
	}
	era, counted := s.cfg.Meta.Era(), false
	for _, a := range all {
		st, err := s.State(ctx, a.ID)
		if err != nil {
			return Search{}, err
		}
		if awaitsRelink(all, a, st, era) {
			search.Pending = append(search.Pending, a.Location.String())
		}
		if st.Relinked != era {
			continue
		}
		search.Ended++
		// Such data only becomes less within an era, so the lowest count is the latest one.
		if st.UnfoundBytes != nil && (!counted || *st.UnfoundBytes < search.UnfoundBytes) {
			search.UnfoundBytes, counted = *st.UnfoundBytes, true
		}
	}
	return search, nil
}

// Doubt returns why data that rows lack may still be found, in sentences without the last period, or "".
func (s Search) Doubt() string {
	if len(s.Pending) == 0 {
		return ""
	}
	return fmt.Sprintf("cairn has not searched %s for the data yet. Delete no object before it has: 'cairn status' says if that fails",
		strings.Join(s.Pending, " and "))
}

// DoubtOfLoss returns the advice for objects whose chunks are not on the drives, if their data may be in a repository
// instead. Otherwise, it returns "", and the data is lost.
func (s *Service) DoubtOfLoss(ctx context.Context) string {
	if s.cfg.Meta.Era() == 0 && s.cfg.Meta.Recovery() == 0 {
		return ""
	}
	search, err := s.Search(ctx)
	switch {
	case err != nil:
		return "cairn cannot tell now whether a bucket elsewhere has the data. Delete no object before all metadata is available"
	case len(search.Pending) > 0:
		return search.Doubt()
	case s.cfg.Meta.Recovery() != 0: // nothing in the store remembers a repository that was attached in the lost time
		return "The metadata was restored or recovered, and does not know of later moves. If you have assigned a class to a bucket " +
			"elsewhere since, repeat that 'cairn media' command with --passphrase. If not, bring back any missing drives, " +
			"or upload again or delete the versions that 'cairn verify' names"
	}
	return ""
}
