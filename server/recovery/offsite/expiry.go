package offsite

import (
	"context"

	"cairn/server/recovery/offsite/repository"
)

// CheckExpiry returns an error while the provider announces that a rule will delete files of a repository. It asks the provider
// only if the last round has found such a rule.
func (s *Service) CheckExpiry(ctx context.Context, id repository.ID) error {
	st, err := s.State(ctx, id)
	if err != nil || st.Policy.Expiry == "" || st.Last == nil {
		return err
	}
	r, err := s.Open(ctx, id)
	if err != nil {
		return err
	}
	files, err := r.Files(ctx)
	if err != nil {
		return err
	}
	policy, err := r.Policy(ctx, st.Last.Name, files.Sample())
	if err != nil {
		return err
	}
	if policy.Expiry != "" {
		return r.ErrExpires(policy.Expiry)
	}
	return s.update(ctx, id, func(st *State) { st.Policy = policy })
}
