//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
)

// pretendOlder lets a site report a format that is no longer supported, until intercept is called again.
func (p *place) pretendOlder() {
	hello := p.core().Objects.Hello()
	hello.Format = uint32(topology.FormatOldest) - 1
	body, err := hello.MarshalVT()
	p.must(err)
	p.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Get("replica") != sitepb.CallHello {
			p.Errorf("the older site has received %s", r.URL)
			return false
		}
		rw.Header().Set("Content-Type", sitepb.ContentType)
		_, _ = rw.Write(body)
		return true
	})
}

// asksForUpgrade accepts any release in the text, because a store sends objects to fewer releases than it accepts them from.
func asksForUpgrade(text string) bool {
	return strings.Contains(text, "older than cairn 0.") && strings.Contains(text, "upgrade it")
}

func TestChangesForAnOlderSiteWaitUntilItIsUpgraded(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.west.pretendOlder()
		c := w.east.core()
		if err := c.Replication.CheckRules(t.Context(), bucket, everything(w.west)); !asksForUpgrade(fmt.Sprint(err)) {
			t.Errorf("a new rule: got %v, want the advice to upgrade", err)
		}
		w.east.must(c.Objects.PutBucketReplication(t.Context(), harness.Account, bucket, everything(w.west)))
		w.east.put("k", []byte("data"))
		w.east.until("told to upgrade", func(s status.Replication) bool { return asksForUpgrade(s.Error) && s.Pending > 0 })

		w.west.intercept(nil)
		w.east.drain()
		if _, body := w.west.get("k", ""); string(body) != "data" {
			t.Errorf("got %q after the upgrade, want the object", body)
		}
	})
}

func TestObjectsOfAnOlderSiteAreRefused(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		west := w.west.core().Meta.StoreID()
		for _, f := range []*sitepb.Fence{nil, {Store: west}, {Store: west, Remembers: true}} {
			_, err := w.east.core().Failover.Admit(t.Context(), harness.Account, bucket, sitepb.CallPut, f)
			if want := !f.GetRemembers(); asksForUpgrade(fmt.Sprint(err)) != want {
				t.Errorf("fence %v: got %v, want the advice to upgrade: %t", f, err, want)
			}
		}
	})
}

// A store must learn of the failovers and revocations at its older peer, and that one of its own.
func TestRolesHomesAndUsersPassToAndFromAnOlderSite(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		c, ctx := w.east.core(), t.Context()
		link, err := c.Sites.Link(ctx, w.west.name)
		w.east.must(err)
		older := &sitepb.Fence{Store: w.west.core().Meta.StoreID()}
		message, err := sitepb.WithFence(nil, older)
		w.east.must(err)
		for _, call := range []string{sitepb.CallRole, sitepb.CallHomes, sitepb.CallItems, sitepb.CallApply, sitepb.CallKeys} {
			var arrived atomic.Bool
			w.west.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
				arrived.Store(arrived.Load() || r.URL.Query().Get("replica") == call)
				rw.WriteHeader(http.StatusNotImplemented) // also for the question about its format
				return true
			})
			err := link.Call(ctx, &site.Call{Name: call, In: &sitepb.RoleRequest{}, Out: &sitepb.RoleResponse{}})
			if !arrived.Load() {
				t.Errorf("the call %s has not reached the site: %v", call, err)
			}
			if _, err := c.Failover.Serve(ctx, harness.Account, "", call, message); asksForUpgrade(fmt.Sprint(err)) {
				t.Errorf("the call %s of the older site was refused: %v", call, err)
			}
		}
	})
}
