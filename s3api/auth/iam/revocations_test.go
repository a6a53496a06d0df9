package iam_test

import (
	"context"
	"strings"
	"testing"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
)

const leakedSecret = "leaked-secret"

// replayLeakedKey gives ann the leaked key as a file does.
func (b *bench) replayLeakedKey(ctx context.Context, confirm string) error {
	ctx = iam.WithReplay(ctx, iam.Replay{Source: iam.FileSource("a"), Confirm: confirm})
	return b.d.PutSecret(ctx, "ann", iam.ChosenKey{ID: "leaked", Secret: leakedSecret})
}

// revokeLeakedKey returns the keys of the rows with records.
func (b *bench) revokeLeakedKey(ctx context.Context) (records []string) {
	b.user("ann")
	b.want("create the key", b.replayLeakedKey(ctx, ""), "")
	b.want("delete the key", b.d.DeleteKey(ctx, "ann", "leaked"), "")
	for key := range b.m.Rows() {
		if strings.HasPrefix(key, "revocations/") {
			records = append(records, key)
		}
	}
	return records
}

func TestRevocationsHoldOnAStoreWithAnotherIdentityKey(t *testing.T) {
	from, to, ctx := newBench(t), newBench(t), t.Context()
	from.revokeLeakedKey(ctx)
	var all map[string][]byte
	from.want("export", from.m.Configuration(ctx, func(r sysstate.Reader) (err error) {
		all, err = from.s.Export(r)
		return err
	}), "")
	with, err := to.s.IdentityKey(ctx)
	to.want("identity key", err, "")
	for key, value := range all {
		to.want("import", rows.Change(ctx, to.m, "test", func(tx *rows.Tx) error { return iam.Import(tx, with, key, value) }), "")
	}
	err = to.replayLeakedKey(ctx, "")
	if to.want("replay", err, iam.InvalidInput); !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("want a readable record, got %v", err)
	}
	to.want("an operator's own command", to.d.PutKey(ctx, "ann", iam.ChosenKey{ID: "leaked", Secret: leakedSecret}), "")
}

func TestDamagedRecordsNeitherUndoNorPreventARevocation(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	b.m.Damage(b.revokeLeakedKey(ctx)[0], []byte("?"))
	b.want("replay", b.replayLeakedKey(ctx, ""), iam.InvalidInput)
	found, err := b.d.Revocation(ctx, iam.RevocableSecret("leaked", leakedSecret), iam.FileSource("a"))
	b.want("find", err, "")
	b.want("confirmed replay", b.replayLeakedKey(ctx, found.ID), "")
	b.want("delete again", b.d.DeleteKey(ctx, "ann", "leaked"), "")
	b.want("replay with the old confirmation", b.replayLeakedKey(ctx, found.ID), iam.InvalidInput)
}

func TestRollbackCannotBringBackAKeyThatWasRevokedAfterItsRemoval(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	b.revokeLeakedKey(iam.WithReplay(ctx, iam.Replay{Source: iam.FileSource("a")}))
	_, err := b.s.RevokeKey(ctx, iam.LeakQuery{AccessKey: "leaked"}, func(*iam.Leak) error { return nil })
	b.want("revoke", err, "")
	b.want("rollback", b.replayLeakedKey(ctx, ""), iam.InvalidInput)
}
