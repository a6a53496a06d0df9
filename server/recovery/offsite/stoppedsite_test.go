package offsite_test

import (
	"bytes"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/server/config"
	"cairn/server/recovery/offsite"
	"cairn/server/replication/site"
	"cairn/server/status"
	testtier "cairn/test/testkit/tier"
)

// revokeFormerRoot revokes root credentials that the store has had.
func (f *fixture) revokeFormerRoot() {
	f.t.Helper()
	former := &policy.ConfiguredKey{Number: policy.AccountNumber(config.AccountID(config.RootName)), AccessKey: "FORMER", Secret: "leaked"}
	f.must(f.Identities.RecordConfiguredKey(f.t.Context(), former))
	_, err := f.Identities.RevokeKey(f.t.Context(), iam.LeakQuery{AccessKey: "FORMER"}, func(*iam.Leak) error { return nil })
	f.must(err)
}

// The site is one of an earlier release, so it counts as root's.
func TestStoppedSiteGetsNoWritesButServesItsTier(t *testing.T) {
	testtier.CI(t)
	withBackup(t, func(f *fixture) {
		ctx := f.t.Context()
		f.must(rows.Change(ctx, f.Meta, "test", func(t *rows.Tx) error { return t.Remove("site-origins/cloud") }))
		f.putCold("before")
		cold := f.assign("cold")
		cold.until("the data", hasData)
		last := f.round()
		f.skip(time.Hour)

		f.revokeFormerRoot()
		var writes atomic.Int64
		f.provider.reject(func(r *http.Request) int {
			if r.Method != http.MethodGet && r.Method != http.MethodHead {
				writes.Add(1)
			}
			return 0
		})
		f.putCold("after")
		f.skip(day)
		cold.until("a failed move", func(st *offsite.State) bool { return st.MoveFailure != nil })
		for _, failure := range []*offsite.Failure{f.state().RoundFailure, cold.state().MoveFailure} {
			if failure == nil || !strings.Contains(failure.Why, site.WhyStopped("cloud")) {
				f.t.Errorf("got the failure %+v, want it to name the revocation", failure)
			}
		}
		if got, err := f.bucket.Get(ctx, "before"); err != nil || !bytes.Equal(got, make([]byte, 5000)) {
			f.t.Errorf("got %d bytes from the tier and %v", len(got), err)
		}
		_, err := f.AssignMedia(ctx, status.MediaRequest{Assign: "STANDARD_IA=any"})
		f.must(err)
		cold.until("all data at home", func(st *offsite.State) bool { return !hasData(st) })
		if writes.Load() > 0 || f.state().Backup.Name != last.Name {
			f.t.Errorf("the stopped site has received %d writes", writes.Load())
		}

		cloud, err := f.Sites.Get(ctx, "cloud")
		f.must(err)
		f.must(f.Sites.Put(ctx, cloud, true))
		f.round()
	})
}
