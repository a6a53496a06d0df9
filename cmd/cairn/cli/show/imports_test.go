package show

import (
	"fmt"
	"testing"

	"cairn/server/status"
)

func TestWriteBackDoesNotCountAsACopyThatIsUpToDate(t *testing.T) {
	rule := status.Replication{Bucket: "docs", Site: "east"}
	sending := status.Replication{Bucket: "photos", Site: "old-store", WriteBack: true}
	waiting, failing := sending, sending
	waiting.Deferred, failing.Error = true, "it does not respond"
	photos := &status.BucketNames{Count: 1, First: []string{"photos"}}
	for _, c := range []struct {
		status status.Status
		want   string
	}{
		{status.Status{Replication: []status.Replication{waiting}}, ""},
		{status.Status{Replication: []status.Replication{rule, waiting}, WithoutCopy: photos},
			"1 bucket to 1 site: up to date; no copy of photos"},
		{status.Status{Replication: []status.Replication{rule, sending}, WithoutCopy: photos},
			"1 bucket to 1 site: up to date; no copy of photos"},
		{status.Status{Replication: []status.Replication{failing}}, "1 bucket to 1 site: nothing pending; see 'cairn replication status'"},
	} {
		var got string
		printReplication(func(_, format string, args ...any) { got = fmt.Sprintf(format, args...) }, &c.status)
		if got != c.want {
			t.Errorf("got the line %q, want %q", got, c.want)
		}
	}
}
