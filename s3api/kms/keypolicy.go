package kms

import (
	"context"
	"strings"

	"cairn/s3api/auth/iam"
)

// setPolicy sets the policy of a key. The policy applies to the users and roles that have the names in it now.
// setPolicy rejects names that do not exist: a typing error would later give permissions to a new user with that name.
func (t *tx) setPolicy(row *masterRow, text string) error {
	ids, missing, err := iam.Bind(t.Tx, text)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return refuse(MalformedPolicy, "Policy contains a statement with one or more invalid principals: %s does not exist", clip(missing[0]))
	}
	row.Policy, row.Principals = text, ids
	return nil
}

// Policy returns the policy of a key with the current names of the users and roles in it. "": the key has no policy.
func (s *Service) Policy(ctx context.Context, k *Key) (text string, err error) {
	err = s.view(ctx, func(t *tx) error {
		text, err = iam.Current(t.Tx, k.Policy, k.principals)
		return err
	})
	return text, err
}

// isUnbound reports whether a cairn version before format 3 stored the policy of a key. Those versions matched users
// and roles by name. Most policies name only accounts and need no binding.
func (r *masterRow) isUnbound() bool {
	return len(r.Principals) == 0 && (strings.Contains(r.Policy, ":user") || strings.Contains(r.Policy, "role"))
}

// bindPolicy binds a policy to the users and roles that it names, if the format of the store supports that. From then
// on, names that no longer exist match no user or role.
func (s *Service) bindPolicy(ctx context.Context, id string) error {
	var missing []string
	err := s.change(ctx, func(t *tx) error {
		missing = nil
		row, err := get[masterRow](t, masterKey(id))
		if err != nil || row == nil || !row.isUnbound() {
			return err
		}
		if row.Principals, missing, err = iam.Bind(t.Tx, row.Policy); err != nil {
			return err
		}
		for _, name := range missing {
			row.Principals[name] = iam.Nobody
		}
		if len(row.Principals) == 0 {
			return nil
		}
		return t.put(masterKey(id), row)
	})
	if err == nil && len(missing) > 0 {
		s.cfg.Logger.Warn("key policy names missing users or roles, set the policy again after creating them", "key", id, "principals", strings.Join(missing, ", "))
	}
	return err
}
