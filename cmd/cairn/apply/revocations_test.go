package apply

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/test/testkit"
)

// confirmation returns the line that the rejection of a file asks for.
func (s testStore) confirmation(file string) string {
	s.t.Helper()
	_, err := s.tryPlan(file)
	line := regexp.MustCompile(`confirm: \[[\w-]+\]`).FindString(fmt.Sprint(err))
	if line == "" {
		s.t.Fatalf("%s returns %v, want it to need a confirmation", file, err)
	}
	return line
}

func (s testStore) mustIAM(action string, pairs ...string) {
	s.t.Helper()
	_, err := s.iam(s.t.Context(), action, pairs...)
	testkit.Must(s.t, err)
}

func TestFileUndoesARevocationOfOthersOnlyWithItsConfirmation(t *testing.T) {
	s, ctx, ann := startStore(t), t.Context(), admin.UserSelector{Name: "ann"}
	t.Setenv("PASSWORD", "First-password-1")
	const key = "disabled: false, keys: {annkey: {secret: {env: SECRET}, disabled: false}}"
	for _, c := range []struct {
		fields string
		revoke func()
	}{
		{key, func() { s.mustIAM("DeleteAccessKey", "UserName", "ann", "AccessKeyId", "annkey") }},
		{key, func() { s.mustIAM("UpdateAccessKey", "UserName", "ann", "AccessKeyId", "annkey", "Status", "Inactive") }},
		{key, func() { testkit.Must(t, admin.DisableUser.Call(ctx, s.Admin, ann)) }},
		{key, func() { testkit.Must(t, admin.RemoveUser.Call(ctx, s.Admin, ann)) }},
		{key, func() { s.apply("name: other\nusers: {ann: {keys: {annkey: {secret: {env: PASSWORD}}}}}") }},
		{"initialPassword: {env: PASSWORD}", func() { s.mustIAM("DeleteLoginProfile", "UserName", "ann") }},
	} {
		file := func(confirm string) string { return fmt.Sprintf("users: {ann: {%s, %s}}", c.fields, confirm) }
		confirm := "confirm: []"
		s.apply(file(confirm))
		for round := range 2 { // the first confirmation must not cover the second revocation
			t.Setenv("PASSWORD", fmt.Sprint("Other-password-", round))
			c.revoke()
			confirm = s.confirmation(file(confirm))
			s.apply(file(confirm))
		}
	}
}

func TestRevokedSecretReturnsUnderNoName(t *testing.T) {
	s := startStore(t)
	const file = "users: {%s: {keys: {%s: {secret: {env: SECRET}}}}}"
	s.apply(fmt.Sprintf(file, "ann", "first"))
	s.mustIAM("UpdateAccessKey", "UserName", "ann", "AccessKeyId", "first", "Status", "Inactive")
	s.apply("users: {ann: {keys: {}}}") // this must not make the revocation the file's own
	for _, names := range [][2]string{{"ann", "first"}, {"ann", "second"}, {"bob", "first"}} {
		s.wantRejected(fmt.Sprintf(file, names[0], names[1]), "was revoked")
	}
	_, err := admin.PutUserKey.Call(t.Context(), s.Admin, &admin.UserKeySpec{User: "ann", AccessKey: "first", SecretKey: testSecret})
	if !isRefused(err, 400) {
		t.Errorf("a request that names no source returns %v, want a refusal", err)
	}
	t.Setenv("SECRET", "another-secret")
	s.apply(fmt.Sprintf(file, "ann", "first"))
}

func TestRollbackUndoesOnlyWhatItsFileHasRevoked(t *testing.T) {
	s := startStore(t)
	const file = "name: a\nusers: {ann: {policies: [ReadOnlyAccess], keys: {annkey: {secret: {env: SECRET}}}}}"
	wantWorks := func(want bool, after string) {
		t.Helper()
		if got := s.as("annkey", testSecret).allowed("GET", "", ""); got != want {
			t.Errorf("after %s, the key works: %t, want %t", after, got, want)
		}
	}
	s.apply(file)
	for _, mistake := range []string{"name: a", "name: a\nusers: {ann: {keys: {}}}"} {
		s.apply(mistake)
		wantWorks(false, mistake)
		s.apply(file)
		wantWorks(true, "the rollback of "+mistake)
	}
	for _, text := range []string{"name: a", "name: a\nusers: {ann: {disabled: true}}", file} {
		s.apply(text)
	}
	wantWorks(false, "the removal of the line disabled")
	s.apply("name: a\nusers: {ann: {disabled: false}}")

	s.apply("name: a")
	rollback := s.plan(file)
	testkit.Must(t, admin.DisableUser.Call(t.Context(), s.Admin, admin.UserSelector{Name: "ann"}))
	if err := rollback.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "was revoked") {
		t.Errorf("a plan from before the revocation returns %v, want a refusal", err)
	}
	s.apply(file)
	wantWorks(false, "an operator has disabled the pruned user")
}

func TestRollbackDoesNotRestoreAKeyThatWasRevokedAfterItsRotation(t *testing.T) {
	s := startStore(t)
	t.Setenv("NEXT", "another-secret")
	const file = "name: a\nusers: {ann: {keys: {%s: {secret: {env: %s}}}, %s}}"
	confirm := "confirm: []"
	for _, next := range []string{"second", "leaked"} {
		s.apply(fmt.Sprintf(file, "leaked", "SECRET", confirm))
		s.apply(fmt.Sprintf(file, next, "NEXT", confirm))
		_, err := admin.RevokeKey.Call(t.Context(), s.Admin, admin.RevokeRequest{AccessKey: "leaked"})
		testkit.Must(t, err)
		confirm = s.confirmation(fmt.Sprintf(file, "leaked", "SECRET", confirm))
	}
}

func TestRunsNeverOverlap(t *testing.T) {
	s := startStore(t)
	const file = "name: second\nusers: {bob: {}}"
	second, first := s.plan(file), s
	wantBusy := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, ErrBusy) {
			t.Errorf("%s returns %v, want %v", what, err, ErrBusy)
		}
	}
	first.Progress = func(text string) {
		if strings.HasPrefix(text, "changing") {
			_, err := s.tryPlan(file)
			wantBusy("a plan during a run", err)
			wantBusy("a second run", second.Run(t.Context()))
		}
	}
	first.apply("users: {ann: {}}")
	wantBusy("a plan from before another run", second.Run(t.Context()))
	s.apply(file)
}

func TestConfirmationCoversOneChange(t *testing.T) {
	s := startStore(t)
	s.apply("buckets: {data: {}}")
	s.allowed("PUT", "data", "abc")
	const file = "buckets: {data: {lifecycle: {Rules: [{Status: Enabled, Filter: {}, Expiration: {Days: %d}}]}, %s}}"
	confirm := "confirm: [expiration]"
	s.apply(fmt.Sprintf(file, 900, confirm))
	for _, days := range []int{90, 9} {
		confirm = s.confirmation(fmt.Sprintf(file, days, confirm))
		s.apply(fmt.Sprintf(file, days, confirm))
	}
}
