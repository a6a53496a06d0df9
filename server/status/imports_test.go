package status

import (
	"fmt"
	"testing"
)

func TestWriteBackDoesNotCountAsACopyThatIsUpToDate(t *testing.T) {
	rule := Replication{Bucket: "docs", Site: "east"}
	sending := Replication{Bucket: "photos", Site: "old-store", WriteBack: true}
	waiting, failing := sending, sending
	waiting.Deferred, failing.Error = true, "it does not respond"
	photos := &BucketNames{Count: 1, First: []string{"photos"}}
	for _, c := range []struct {
		status Status
		want   string
	}{
		{Status{Replication: []Replication{waiting}}, ""},
		{Status{Replication: []Replication{rule, waiting}, WithoutCopy: photos}, "1 bucket to 1 site: up to date; no copy of photos"},
		{Status{Replication: []Replication{rule, sending}, WithoutCopy: photos}, "1 bucket to 1 site: up to date; no copy of photos"},
		{Status{Replication: []Replication{failing}}, "1 bucket to 1 site: nothing pending; see 'cairn replication status'"},
	} {
		var got string
		c.status.printReplication(func(_, format string, args ...any) { got = fmt.Sprintf(format, args...) })
		if got != c.want {
			t.Errorf("got the line %q, want %q", got, c.want)
		}
	}
}
