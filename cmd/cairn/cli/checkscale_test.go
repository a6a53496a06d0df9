package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/status"
)

func TestIfReachableExcusesOnlyAnOutage(t *testing.T) {
	const line = "cluster check-scale cairn 1 --if-reachable -d "
	dir, _ := running(t, &backend{})
	s := newSession(t)
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	s.want(ExitOK, line+dir+" --admin "+down.URL, "not checked")
	s.want(ExitOK, line+t.TempDir()+" --admin "+down.URL, "not checked")
	for code, want := range map[int]int{401: ExitFailed, 403: ExitFailed, 429: ExitFailed, 503: ExitOK} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health/ready" {
				http.Error(w, "no", code)
			}
		}))
		s.want(want, line+dir+" --admin "+server.URL, "")
		s.want(ExitFailed, line+t.TempDir()+" --admin "+server.URL, "cannot read the root credentials")
		server.Close()
	}
}

// clusterBackend is a store with a given status.
type clusterBackend struct {
	backend
	status status.Status
}

func (b *clusterBackend) handlers() []admin.Handler {
	return []admin.Handler{admin.GetStatus.Handle(func(context.Context, time.Duration) (status.Status, error) { return b.status, nil })}
}

func TestUpgradeIsRefusedWhileANodeIsDown(t *testing.T) {
	for name, c := range map[string]struct {
		node  status.Node
		voter string
		code  int
	}{
		"up":          {status.Node{State: "active"}, "follower", ExitOK},
		"down":        {status.Node{State: "down"}, "not reached", ExitFailed},
		"just killed": {status.Node{State: "active", Silent: true}, "not reached", ExitFailed},
		"starting":    {status.Node{State: "active", NotReady: "it is starting"}, "follower", ExitFailed},
		"dead disk":   {status.Node{State: "active"}, "stopped", ExitFailed},
		"no disk":     {status.Node{State: "active"}, "not reached", ExitFailed},
		"catching up": {status.Node{State: "active"}, "catching up", ExitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			c.node.Name = "cairn-0"
			dir, addr := runningAs(t, &clusterBackend{status: status.Status{
				Nodes:  []status.Node{c.node, {Name: "cairn-1", State: "active"}},
				Groups: []status.Group{{Replicas: []status.Replica{{Node: "cairn-0", Voter: true, State: c.voter}}}},
			}})
			want := map[int]string{ExitOK: "stops no node", ExitFailed: "(cairn-0)"}[c.code]
			newSession(t).want(c.code, "cluster check-scale cairn 2 --if-reachable -d "+dir+" --admin "+addr, want)
		})
	}
}
