package iam

import (
	"context"
	"time"

	"cairn/s3api/objects/rows"
)

// ProviderSignIn is the latest sign-in of a person at an identity provider. Providers do not report changes, so only a
// sign-in shows which groups the person still has.
type ProviderSignIn struct {
	At       time.Time `json:"at,omitzero"`
	Mappings []string  `json:"mappings,omitempty"` // IDs
	// Assumed means that there was none on record when one was needed. It has no groups, and only starts a period.
	Assumed bool `json:"assumed,omitempty"`
}

func signInKey(person string) string { return "signins/" + person }

// LastSignIn returns the record of a person, which is zero if there is none.
func (s *Service) LastSignIn(ctx context.Context, person string) (last *ProviderSignIn, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		last, err = rows.GetOrNew[ProviderSignIn](t, signInKey(person))
		return err
	})
	return last, err
}

// PutSignIn replaces the record of a person, but never with an assumed one.
func (s *Service) PutSignIn(ctx context.Context, person string, in ProviderSignIn) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		if exists, err := t.Has(signInKey(person)); err != nil || exists && in.Assumed {
			return err
		}
		return t.Put(signInKey(person), &in)
	})
}
