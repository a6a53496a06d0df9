package iam_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
	"cairn/test/testkit/bubble"
)

// Keys and passwords work on a store with another identity key, which then exports the same rows
// and rejects changes.
func TestExportedIdentitiesWorkOnAnotherStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		from, to, ctx := newBench(t), newBench(t), t.Context()
		export := func(b *bench) (all map[string][]byte) {
			b.want("export", b.m.Configuration(ctx, func(r sysstate.Reader) (err error) {
				all, err = b.s.Export(r)
				return err
			}), "")
			return all
		}
		from.user("ann")
		key, secret, err := from.d.CreateKey(ctx, "ann")
		from.want("key", err, "")
		_, err = from.d.CreateLogin(ctx, "ann", password, false)
		from.want("password", err, "")
		with, err := to.s.IdentityKey(ctx)
		to.want("identity key", err, "")
		to.want("import", rows.Change(ctx, to.m, "test", func(tx *rows.Tx) error {
			for key, value := range export(from) {
				if err := iam.Import(tx, with, key, value); err != nil {
					return err
				}
			}
			for key, value := range map[string]string{"s": "", "t/" + key.ID: "", "e/DAMAGED": "\x01{"} {
				if iam.Import(tx, with, key, []byte(value)) == nil {
					t.Error("imported", key)
				}
			}
			return iam.SetReadOnly(tx, "ask the primary")
		}), "")

		if c, err := to.s.Credential(ctx, key.ID); err != nil || c.Secret != secret {
			t.Errorf("the access key does not work: %v", err)
		}
		if _, _, err := to.s.SignIn(ctx, iam.Login{User: "ann", Password: password, Remote: "192.0.2.1:1"}); err != nil {
			t.Errorf("the password does not work: %v", err)
		}
		if !maps.EqualFunc(export(from), export(to), slices.Equal) {
			t.Error("the stores export different rows")
		}
		err = to.d.DeleteKey(ctx, "ann", key.ID)
		if to.want("change", err, iam.UnmodifiableEntity); !strings.Contains(err.Error(), "ask the primary") {
			t.Error(err)
		}
	})
}
