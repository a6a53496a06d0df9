package server_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// watchedSite is a store behind a proxy that counts its requests.
type watchedSite struct {
	url      string
	requests atomic.Int64
}

func watchSite(l *lab) *watchedSite {
	target, err := url.Parse(l.s3)
	l.must(nil, err)
	w, proxy := &watchedSite{}, httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		w.requests.Add(1)
		proxy.ServeHTTP(out, r)
	}))
	l.Cleanup(front.Close)
	w.url = front.URL
	return w
}

func (l *lab) putSite(as *admin.Client, name, kind, endpoint string) {
	l.Helper()
	spec := &admin.SiteSpec{Kind: kind, Endpoint: endpoint, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key", Replace: true}
	l.must(admin.PutSite.Call(l.Context(), as, admin.PutSiteRequest{Name: name, Spec: spec}))
}

func (l *lab) wantStopped(want ...string) {
	l.Helper()
	all, err := admin.ListSites.Call(l.Context(), l.admin, admin.None{})
	l.must(nil, err)
	var listed, reported []string
	for _, s := range all {
		if s.Stopped != "" {
			listed = append(listed, s.Name)
		}
	}
	st, err := admin.GetStatus.Call(l.Context(), l.admin, 0)
	l.must(nil, err)
	for _, c := range st.Conditions {
		if c.Name == "site-stopped" {
			reported = append(reported, c.Subject)
		}
	}
	if !slices.Equal(listed, want) || !slices.Equal(reported, want) {
		l.Errorf("the list has the stopped sites %v, and the status %v, want %v", listed, reported, want)
	}
}

// revoke revokes a key, and checks the sites that the plan and the result name.
func (l *lab) revoke(key string, sites ...string) (out admin.RevokedCredentials) {
	l.Helper()
	for _, plan := range []bool{true, false} {
		var err error
		out, err = admin.RevokeKey.Call(l.Context(), l.admin, admin.RevokeRequest{AccessKey: key, Plan: plan})
		if err != nil || !slices.Equal(out.Sites, sites) {
			l.Errorf("plan: %t: got the sites %v and %v, want %v", plan, out.Sites, err, sites)
		}
	}
	return out
}

func (l *lab) awaitBucket(what string, holds func(b *status.OffsiteBucket) bool) {
	l.Helper()
	wait.Until(l.T, time.Minute, what, func() bool {
		all, err := admin.GetBackup.Call(l.Context(), l.admin, admin.None{})
		return err == nil && len(all) == 1 && holds(&all[0])
	})
}

func isServed(b *status.OffsiteBucket) bool { return b.Served >= b.Requested && b.RoundFailure == nil }

func TestRevokedKeyGetsNoFurtherRound(t *testing.T) {
	tier.Integration(t)
	l, replace := labWithNewSecret(t)
	other := watchSite(newLab(t))
	l.putSite(l.admin, "other", "s3", other.url)
	l.must(admin.StartBackup.Call(t.Context(), l.admin, &admin.BackupSpec{Location: "other/vault"}))
	l.awaitBucket("the first round", isServed)
	replace("the-new-secret")
	l.wantStopped() // a rotation breaks nothing

	l.revoke("ROOTKEY", "other")
	l.wantStopped("other")
	const wayOut = "add it again with --replace"
	before := other.requests.Load()
	_, startErr := admin.StartBackup.Call(t.Context(), l.admin, &admin.BackupSpec{})
	_, assignErr := admin.AssignBucket.Call(t.Context(), l.admin, &admin.BucketAssignment{Assign: "GLACIER=other/cold"})
	_, testErr := admin.TestSite.Call(t.Context(), l.admin, admin.SiteQuery{Site: "other"})
	for _, err := range []error{startErr, assignErr, testErr} {
		if !strings.Contains(fmt.Sprint(err), wayOut) {
			t.Errorf("got %v, want a refusal with the way out", err)
		}
	}
	if got := other.requests.Load() - before; got > 0 {
		t.Errorf("the stopped site has received %d requests", got)
	}

	l.putSite(l.admin, "other", "s3", other.url)
	l.wantStopped()
	l.awaitBucket("a round after the replacement", isServed)
}

func TestRevocationStopsEverySiteThatCameFromTheKey(t *testing.T) {
	tier.Integration(t)
	l, east := newLab(t), newLab(t)
	ctx := t.Context()
	for _, name := range []string{"zoe", "further", "deleted", "trusted"} {
		l.user(name, everything)
	}
	for _, name := range []string{"further", "deleted"} {
		k, err := admin.CreateUserKey.Call(ctx, l.adminOf("zoe"), name)
		l.must(nil, err)
		l.keys[name] = [2]string{k.AccessKey, k.SecretKey}
		l.putSite(l.adminOf(name), "by-"+name, "s3", east.s3)
	}
	l.must(nil, admin.RemoveUser.Call(ctx, l.admin, admin.UserSelector{Name: "deleted"}))
	l.browserOf("zoe").expects(200, "PUT", "/api/admin/v1/sites/by-console",
		fmt.Sprintf(`{"kind":"s3","endpoint":%q,"no_tls":true,"access_key":"ROOTKEY","secret_key":"root-secret-key"}`, east.s3))
	for _, name := range []string{"replaced", "with-backup", "with-tier", "untouched"} {
		l.putSite(l.adminOf("trusted"), name, "s3", east.s3)
	}
	l.putSite(l.adminOf("zoe"), "replaced", "s3", east.s3)
	l.must(admin.StartBackup.Call(ctx, l.adminOf("zoe"), &admin.BackupSpec{Location: "with-backup/vault"}))
	l.must(admin.AssignBucket.Call(ctx, l.adminOf("zoe"), &admin.BucketAssignment{Assign: "GLACIER=with-tier/cold"}))
	l.wantStopped()

	stopped := []string{"by-console", "by-deleted", "by-further", "replaced", "with-backup", "with-tier"}
	l.revoke(l.keys["zoe"][0], stopped...)
	l.wantStopped(stopped...)
	for _, name := range []string{"zoe", "further", "trusted"} {
		l.must(nil, admin.RemoveUser.Call(ctx, l.admin, admin.UserSelector{Name: name}))
	}
	l.wantStopped(stopped...) // the deletion of a user neither stops nor revives one
	l.revoke(l.keys["trusted"][0], "untouched", "with-backup", "with-tier")
	l.wantStopped(slices.Insert(stopped, 4, "untouched")...)
}

func TestStoppedSiteGetsItsQueueWhenItIsAddedAgain(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	front := watchSite(east)
	l.must(nil, l.putRules("root", "team", ruleTo("team", "")))
	l.user("zoe", everything)
	l.putSite(l.adminOf("zoe"), "east", "cairn", front.url)
	l.sends("before")
	l.revoke(l.keys["zoe"][0], "east")
	l.wants(200, "root", "PUT", "/team/after", nil)
	wait.Until(t, time.Minute, "the cause in the status", func() bool {
		all, err := admin.GetReplication.Call(t.Context(), l.admin, "team")
		return err == nil && all[0].Pending == 1 && strings.Contains(all[0].Error, "add it again with --replace")
	})
	east.wants(404, "root", "GET", "/team/after", nil)
	l.putSite(l.admin, "east", "cairn", east.s3)
	wait.Until(t, time.Minute, "the queued object", func() bool {
		code, _ := east.request("ROOTKEY", "root-secret-key", "GET", "/team/after", false, nil)
		return code == 200
	})
}

func TestRevocationReachesTheSecondaryThatItStops(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	ctx := t.Context()
	l.user("zoe", everything)
	l.putSite(l.adminOf("zoe"), "east", "cairn", east.s3)
	east.putSite(east.admin, "west", "cairn", l.s3)
	l.must(l.admin.Failover(ctx, status.Failover{Action: "mirror", Site: "east", Versioning: true, Force: true}))
	hasKey := func() bool { return east.listedKeys()[l.keys["zoe"][0]].Enabled }
	wait.Until(t, time.Minute, "the key at the secondary", hasKey)
	if out := l.revoke(l.keys["zoe"][0], "east"); out.Unsent != "" || hasKey() {
		t.Errorf("got %q, want the key to end at the secondary too", out.Unsent)
	}
	l.user("later", everything)
	out := l.revoke(l.keys["zoe"][0], "east")
	if _, err := admin.GetUser.Call(ctx, east.admin, "later"); err == nil || out.Unsent == "" {
		t.Error("a repeated revocation has sent a new user to the stopped site")
	}
}
