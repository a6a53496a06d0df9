package metrics

import (
	"context"
	"strings"
	"testing"

	"cairn/server/status"
)

// Sites have the sums of their buckets, buckets have metrics only up to their limit, and outdated
// values are absent.
func TestReplicationMetricsAreSummedLimitedAndCurrent(t *testing.T) {
	s := status.Status{Replication: []status.Replication{
		{Bucket: "a", Site: "east", RemoteBucket: "x", LagSeconds: 30, Pending: 2, Failed: 1, PendingBytes: 100, Sent: 7, Error: "unreachable"},
		{Bucket: "b", Site: "east", RemoteBucket: "y", LagSeconds: 5, Pending: 4, PendingBytes: 11, Comparison: &status.ReplicationComparison{Differing: 9, Lacking: 3}},
	}}
	m := New(func(context.Context) (status.Status, error) { return s, nil })
	m.WatchReplicatedBuckets(2)
	text := scrape(t, m)
	for _, line := range []string{
		`replication_lag_seconds{site="east"} 30`, `replication_pending{site="east"} 7`, `replication_pending_bytes{site="east"} 111`, `replication_failed{site="east"} 1`,
		`replication_interrupted{site="east"} 1`, `replication_differences{site="east"} 3`,
		`bucket_replication_lag_seconds{bucket="b",remote_bucket="y",site="east"} 5`, `bucket_replication_sent_total{bucket="a",remote_bucket="x",site="east"} 7`,
	} {
		if !strings.Contains(text, "\ncairn_"+line+"\n") {
			t.Errorf("there is no cairn_%s", line)
		}
	}
	m.WatchReplicatedBuckets(1)
	if text := scrape(t, m); strings.Contains(text, "cairn_bucket_replication_") || !strings.Contains(text, "cairn_replication_pending") {
		t.Error("with too many buckets, exactly the sites must have metrics")
	}
	if s.ReplicationOutdated = true; strings.Contains(scrape(t, m), "cairn_replication_") {
		t.Error("outdated values are exported")
	}
}
