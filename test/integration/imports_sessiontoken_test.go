//go:build integration

package integration

import (
	"testing"

	"cairn/s3api/auth/sigv4"
	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

func TestImportWorksWithTemporaryCredentialsAndTheWrongRegion(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 1, 1)
		for _, path := range []string{"photos", "photos/key"} {
			_, _, err := w.old.try("PUT", path, "", nil)
			testkit.Must(t, err)
		}
		w.old.intercept(provider.New(provider.AWS(), sigv4.Keys{AccessKey: "importer", SecretKey: "secret", Token: "token"}).Serve)
		w.start(func(o *importer.Options) { o.SessionToken, o.Site.Region = "token", "eu-west-1" })
		w.copied()
		_, _, err := w.new.try("GET", "photos/key", "", nil)
		testkit.Must(t, err)
		if at, err := w.new.core().Sites.Get(t.Context(), importer.SiteName); err != nil || at.Region != provider.HomeRegion {
			t.Errorf("the old store is registered in region %q (%v), want %s", at.Region, err, provider.HomeRegion)
		}
	})
}
