package site

import (
	"context"
	"fmt"
	"strings"

	"cairn/s3api/objects/rows"
	"cairn/storage/topology"
)

// WithoutSecret returns a row of the system group as an off-site round has it. That is nil unless the row is a site.
func WithoutSecret(key string, value []byte) ([]byte, error) {
	if !strings.HasPrefix(key, prefix) {
		return nil, nil
	}
	var stored row
	if err := rows.Decode("site", key, value, &stored); err != nil {
		return []byte{}, nil // a damaged row may still have the secret, and must not prevent the backup
	}
	stored.Sealed, stored.SealedToken = nil, nil
	return rows.Encode(&stored, topology.FormatNewest) // it has no field that the row lacked
}

// ForgetSecret removes the secret key and the session token of a site.
func (r *Registry) ForgetSecret(ctx context.Context, name string) error {
	return rows.Change(ctx, r.cfg.Meta, "site", func(t *rows.Tx) error {
		stored, err := rows.Get[row](t, prefix+name)
		if err != nil || stored == nil {
			return err
		}
		stored.Sealed, stored.SealedToken = nil, nil
		return t.Put(prefix+name, stored)
	})
}

// SecretAdvice returns what to do about a site that lacks its secret, without a last period.
func (s *Site) SecretAdvice() string {
	if s.Name == OldStore {
		return "this store was restored without the secret key of its import's old store: " +
			"start the import again, as in 'cairn import start --help'"
	}
	return fmt.Sprintf("this store was restored without the secret key of site %s: "+
		"add it again with --replace, as in 'cairn site add --help'", s.Name)
}

// gate is the state of a result of Gated.
type gate struct {
	behind *Registry
	check  func(context.Context) error
}

// Gated returns a registry with the same sites and links. Its Link returns the error of check, if there is one. It needs no Close.
func (r *Registry) Gated(check func(context.Context) error) *Registry {
	return &Registry{cfg: r.cfg, gate: &gate{r, check}}
}

func (g *gate) link(ctx context.Context, name string) (*Link, error) {
	if err := g.check(ctx); err != nil {
		return nil, err
	}
	return g.behind.Link(ctx, name)
}
