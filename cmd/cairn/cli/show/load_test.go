package show

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestStatusPrintsTheLoad(t *testing.T) {
	s := status.Status{Load: status.Load{
		Ranges: []status.RangeLoad{{Group: 2, Leader: "a1", Writes: 100.2, Reads: 40}, {Group: 3, Leader: "b1", Writes: 50}},
		Nodes:  []status.NodeLoad{{Node: "a1", Zone: "a", Leads: 1, Writes: 100.2, Reads: 40, Applied: 150.2}},
	}}
	var b strings.Builder
	StatusAll(&b, &s, time.Now())
	got := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{
		"load 150 writes/s and 40 reads/s in 2 ranges, led by 2 nodes", "group 3 50 writes/s 0 reads/s led by b1",
		"a1 zone a leads 1 range 100 writes/s 40 reads/s applies 150 writes/s",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}
