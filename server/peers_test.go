package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"cairn/server/admin"
)

func TestClusterIsCreatedOnlyIfEveryPeerHasNone(t *testing.T) {
	self := admin.NewNode{Name: "b", Process: "1", Peers: "list"}
	empty := func(name, process, peers string) error {
		return &admin.RefusedError{Status: http.StatusServiceUnavailable, NewNode: &admin.NewNode{Name: name, Process: process, Peers: peers}}
	}
	own, other := empty("b", "1", "list"), empty("c", "2", "list")
	for name, c := range map[string]struct {
		responses []error
		want      string
	}{
		"alone":                  {[]error{own}, "<nil>"},
		"all are empty":          {[]error{other, own}, "<nil>"},
		"another one is first":   {[]error{own, empty("a", "2", "list")}, `"a" at y is about to create`},
		"silence":                {[]error{own, other, context.DeadlineExceeded}, "z may have a cluster"},
		"member without quorum":  {[]error{own, &admin.RefusedError{Status: http.StatusServiceUnavailable}}, "y may have a cluster"},
		"ready member":           {[]error{own, nil}, "y may have a cluster"},
		"outdated DNS record":    {[]error{own, other, other}, "both y and z"},
		"different lists":        {[]error{own, empty("c", "2", "shorter")}, "another list"},
		"not listed":             {[]error{other}, `"c" at x is about to create`},
		"its namesake is listed": {[]error{empty("b", "3", "list"), other}, `"b" at x is about to create`},
	} {
		if got := fmt.Sprint(mayCreateCluster(self, []string{"x", "y", "z"}[:len(c.responses)], c.responses)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
