//go:build integration

package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
)

// TestStatusKnowsEveryReadyNode checks that the status of each node counts a new node as soon as that is ready. Nodes
// without a copy of the system group otherwise learn of it only with their next session. The drives of the new
// node may not be recorded yet, which is no failure.
func TestStatusKnowsEveryReadyNode(t *testing.T) {
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		network := memnet.New(netsim.New(1))
		var all []*machine
		defer func() {
			for _, m := range all {
				m.halt()
			}
		}()
		for _, name := range []string{"a1", "b1", "c1", "a2"} {
			next := addNode(t, network, name)
			if len(all) == 0 {
				next.setting("cluster-init", "true")
			} else {
				all[0].token(next)
			}
			next.launch()
			all = append(all, next)
			for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) { // often, to see the first moment
				if _, failed := next.run("cairn health"); failed == "" {
					break
				} else if time.Now().After(end) {
					t.Fatalf("%s is not ready: %s\n%s", name, failed, next.log)
				}
			}
			want := regexp.MustCompile(fmt.Sprintf(`nodes +%d of %[1]d up`, len(all)))
			for _, m := range all {
				if out := m.do("cairn status"); !want.MatchString(out) || strings.Contains(out, "does not work") {
					t.Errorf("%s is ready, but %s reports:\n%s", name, m.name, out)
				}
			}
		}
	})
}
