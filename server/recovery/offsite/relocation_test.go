package offsite_test

import (
	"strings"
	"testing"

	"cairn/server/recovery/offsite"
	"cairn/storage/base/errs"
	testtier "cairn/test/testkit/tier"
)

func TestTierMovesToACopyOfItsBucketOnlyIfThatHasNoLessData(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		const passphrase = "a passphrase of my own"
		f.putCold("first")
		cold := f.assign("cold")
		_, err := f.Offsite.Attach(f.t.Context(), cold.Location, passphrase)
		f.must(err)
		cold.until("the data", hasData)
		for _, name := range f.provider.names("cold/") {
			f.provider.with(func() { f.provider.files["copy/"+strings.TrimPrefix(name, "cold/")] = f.provider.files[name] })
		}
		f.putCold("second")
		cold.until("more data", func(st *offsite.State) bool { return st.OnlyBytes == 2*5000 })
		_, err = f.AssignBucket(f.t.Context(), "STANDARD_IA=cloud/backup/copy", passphrase)
		if !errs.Is(err, errs.InvalidState) {
			f.t.Fatalf("the move to an outdated copy returns %v, want InvalidState", err)
		}
		f.provider.remove("cold/")
		_, err = f.AssignBucket(f.t.Context(), "STANDARD_IA=cloud/backup/copy", passphrase)
		f.must(err)
		_, err = f.bucket.Get(f.t.Context(), "first")
		f.must(err)
	})
}
