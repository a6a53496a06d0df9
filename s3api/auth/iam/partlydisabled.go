package iam

import (
	"context"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// PartlyDisabled returns the names of the users who have a password, and whose keys were all deactivated before format
// 4. Those releases disabled a user that way, so only the operator knows whether the password should work. Run keeps
// the list current.
func (s *Service) PartlyDisabled() (names []string) {
	if users := s.partlyDisabled.Load(); users != nil {
		for _, u := range *users {
			names = append(names, u.Name)
		}
	}
	return names
}

// findPartlyDisabled examines all users once, and then only those that it has found, because there are no new ones.
func (s *Service) findPartlyDisabled(ctx context.Context) error {
	before := s.partlyDisabled.Load()
	if before != nil && len(*before) == 0 || !s.Leased() {
		return nil
	}
	return s.view(ctx, func(t *rows.Tx) (err error) {
		var users []*Entity
		examine := func(id string, _ []byte) error {
			u, err := partlyDisabledUser(rows.New(t.Reader, operation), id) // t would keep the rows of all users
			if errs.Is(err, errs.Corrupt) {
				return nil
			} else if u != nil {
				users = append(users, u)
			}
			return err
		}
		if before == nil {
			err = eachOfAll(t, loginKey(""), examine)
		}
		for i := 0; before != nil && i < len(*before) && err == nil; i++ {
			err = examine((*before)[i].ID, nil)
		}
		if err == nil {
			s.partlyDisabled.Store(&users)
		}
		return err
	})
}

// partlyDisabledUser returns a user, or nil unless it is one of PartlyDisabled.
func partlyDisabledUser(t *rows.Tx, id string) (*Entity, error) {
	u, err := rows.Get[Entity](t, entityKey(id))
	if err != nil || u == nil || u.Disabled || len(u.Keys) == 0 {
		return nil, err
	}
	partly, err := t.Has(loginKey(id))
	if err == nil {
		err = eachKey(t, u, func(_ string, k *keyRow) error {
			partly = partly && k.Inactive && !k.Revoked
			return nil
		})
	}
	if err != nil || !partly {
		return nil, err
	}
	return u, nil
}
