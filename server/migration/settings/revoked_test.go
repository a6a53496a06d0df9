package settings_test

import (
	"slices"
	"strings"
	"testing"

	"cairn/s3api/minio/miniopolicy"
	"cairn/server/migration/settings"
	"cairn/storage/base/errs"
)

func TestRepeatedImportBringsBackNothingThatWasDeleted(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	d, err := b.core.Identities.In(b.cfg.Account)
	b.must(err)
	m, files := miniopolicy.NewDirectory(d), exported()
	run := func(apply bool) []settings.Item {
		items, err := b.Users(ctx, b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": zipped(files)}).Link, apply)
		b.must(err)
		return items
	}
	run(true)
	b.must(m.RemoveUser(ctx, "eve"))
	b.must(m.RemoveServiceAccount(ctx, "app"))
	files["users"] = strings.Replace(files["users"], "secret-of-eve", "changed-by-eve", 1)
	for _, apply := range []bool{false, true} {
		items := run(apply)
		for _, name := range []string{"eve", "app"} {
			if !slices.ContainsFunc(items, func(it settings.Item) bool { return it.Name == name && strings.Contains(it.Why, "was revoked") }) {
				t.Errorf("want the revocation of %s in the report: %v", name, items)
			}
			if _, _, err := d.KeyOwner(ctx, name); !errs.Is(err, errs.NotFound) {
				t.Errorf("looking up the key %s returns %v, want it to stay deleted", name, err)
			}
		}
	}
}
