package offsite

import (
	"context"
	"fmt"
	"strings"
)

// Search is how far the repositories have been searched for data that rows lack after a restore or recovery: see relink.
type Search struct {
	Pending []string // the locations that are left
	Ended   int      // how many have been searched
	Skipped string   // why one of these searches was incomplete, or ""
	// UnfoundBytes is the data that a restored round has lacked, and that no search has found so far.
	UnfoundBytes int64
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
		if st.Relinked != era {
			search.Pending = append(search.Pending, a.Location.String())
			continue
		}
		search.Ended++
		if st.SearchFailure != nil {
			search.Skipped = st.SearchFailure.Why
		}
		// Such data only becomes less within an era, so the lowest count is the latest one.
		if st.UnfoundBytes != nil && (!counted || *st.UnfoundBytes < search.UnfoundBytes) {
			search.UnfoundBytes, counted = *st.UnfoundBytes, true
		}
	}
	return search, nil
}

// repeatIncompleteSearches has the repositories searched again in which something was unreadable.
func (s *Service) repeatIncompleteSearches(ctx context.Context) error {
	defer s.Wake()
	all, err := s.Attachments(ctx)
	for i := 0; i < len(all) && err == nil; i++ {
		var st *State
		if st, err = s.State(ctx, all[i].ID); err == nil && st.SearchFailure != nil {
			err = s.update(ctx, all[i].ID, func(st *State) { st.Relinked = 0 })
		}
	}
	return err
}

// Doubt returns why data that rows lack may still be found, in sentences without the last period, or "".
func (s Search) Doubt() string {
	switch {
	case len(s.Pending) > 0:
		return fmt.Sprintf("cairn has not searched %s for the data yet. Delete no object before it has: 'cairn status' says if that fails",
			strings.Join(s.Pending, " and "))
	case s.Skipped != "":
		return fmt.Sprintf("The search for the data was incomplete (%s). Correct that and run 'cairn verify', which starts another search. "+
			"Give up the objects only if that is impossible", s.Skipped)
	}
	return ""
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
	case s.cfg.Meta.Recovery() == 0:
		return ""
	}
	// Nothing in the store remembers a repository that was attached in the lost time.
	const forgotten = "The metadata was restored or recovered, and does not know of later moves. If you have assigned a class to a " +
		"bucket elsewhere since, repeat that 'cairn media' command with --passphrase"
	if search.Skipped != "" {
		return forgotten + ". " + search.Doubt()
	}
	return forgotten + ". If not, bring back any missing drives, or upload again or delete the versions that 'cairn verify' names"
}
