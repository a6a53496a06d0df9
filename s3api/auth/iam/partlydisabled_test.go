package iam_test

import (
	"slices"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/iamtest"
)

func TestPartlyDisabledUsersAreReportedUntilADecision(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		meta, ctx := &iamtest.Meta{}, t.Context()
		s, err := iam.New(iamtest.Config(meta))
		testkit.Must(t, err)
		d, err := s.In("root-id")
		testkit.Must(t, err)
		for _, name := range []string{"ann", "bob", "active", "program"} {
			testkit.Must(t, d.Adopt(ctx, iam.Adoption{Kind: iam.KindUser, Name: name, Key: &iam.ChosenKey{ID: name, Secret: "any-secret"}}))
			testkit.Must(t, d.SetKey(ctx, name, name, name == "active"))
			if name != "program" {
				_, err := d.CreateLogin(ctx, name, "Correct-horse 1", false)
				testkit.Must(t, err)
			}
		}
		meta.DropFields("k/", "revoked") // as before format 4
		go s.Run(ctx)
		expect := func(want ...string) {
			t.Helper()
			time.Sleep(61 * time.Second)
			if got := slices.Sorted(slices.Values(s.PartlyDisabled())); !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		expect("ann", "bob")
		testkit.Must(t, d.SetUserDisabled(ctx, "ann", true))
		expect("bob")
		testkit.Must(t, d.SetKey(ctx, "bob", "bob", false))
		expect()
	})
}
