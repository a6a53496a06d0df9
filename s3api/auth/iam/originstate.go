package iam

import (
	"context"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// OriginState says what has become of an origin.
type OriginState int

// States of an origin. The store does not know which keys are in the configuration, so these are valid or revoked.
const (
	OriginValid    OriginState = iota
	OriginInactive             // its key is disabled or damaged, and may work again
	OriginGone                 // its key or password was deleted or replaced
	OriginRevoked              // RevokeKey has ended it
)

// OriginState returns the state of an origin. Corrupt: it may have been revoked, and must grant nothing.
func (s *Service) OriginState(ctx context.Context, origin string) (OriginState, error) {
	state, err := remember(ctx, s, originsPrefix+origin, func(t *rows.Tx) (*OriginState, error) {
		if revoked, err := isRevokedOrigin(t, origin); revoked || err != nil {
			return new(OriginRevoked), err
		}
		state, err := stateOfSecret(t, origin)
		if errs.Is(err, errs.Corrupt) {
			return new(OriginInactive), nil
		}
		return &state, err
	})
	if err != nil {
		return OriginInactive, err
	}
	return *state, nil
}

// stateOfSecret returns the state of an origin that was not revoked.
func stateOfSecret(t *rows.Tx, origin string) (OriginState, error) {
	owner, accessKey, _ := splitOrigin(origin)
	switch {
	case IsConfiguredOrigin(origin):
		return OriginValid, nil
	case IsUnknownOrigin(origin):
		return stateOfOldSecrets(t, owner)
	case accessKey == "":
		if present, err := presentOrigin(t, owner, ""); present != origin {
			return OriginGone, err
		}
		return OriginValid, nil
	}
	switch key, err := rows.Get[keyRow](t, secretKey(accessKey)); {
	case key == nil || key.origin(accessKey) != origin:
		return OriginGone, err
	case key.Inactive:
		return OriginInactive, nil
	}
	return OriginValid, nil
}

// stateOfOldSecrets returns the state of an UnknownOrigin. That can only be a key or password from before format 5, so
// a newer one does not keep it valid.
func stateOfOldSecrets(t *rows.Tx, userID string) (OriginState, error) {
	if replaced, err := t.Has(keyReplacedRow(userID)); replaced || err != nil {
		return OriginGone, err
	}
	u, err := rows.Get[Entity](t, entityKey(userID))
	if u == nil || u.LDAP != nil { // an account itself, or a user whose secret the directory has
		return OriginValid, err
	}
	password, err := rows.Get[loginRow](t, loginKey(userID))
	if err != nil || (password != nil && password.Serial == "") {
		return OriginValid, err
	}
	state := OriginGone
	err = eachKey(t, u, func(_ string, k *keyRow) error {
		switch {
		case k.Serial != "":
		case k.Inactive:
			state = min(state, OriginInactive)
		default:
			state = OriginValid
		}
		return nil
	})
	return state, err
}
