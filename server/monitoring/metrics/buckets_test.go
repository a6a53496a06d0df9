package metrics

import (
	"context"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/server/status/conditions"
)

func TestMetricsWithoutCredentialsNameNoBucket(t *testing.T) {
	const name = "payroll"
	s := status.Status{Replication: []status.Replication{{Bucket: name, Site: "east", RemoteBucket: name, Pending: 3}}}
	for _, r := range conditions.Table() {
		if r.Name == "quota" || strings.Contains(r.Title+r.Do, "bucket %s") {
			s.Conditions = append(s.Conditions, status.Condition{Name: r.Name, Subject: name}, status.Condition{Name: r.Name, Subject: name + "-2"})
		}
	}
	m := New(func(context.Context) (status.Status, error) { return s, nil })
	m.WatchReplicatedBuckets(10)
	m.WatchBuckets(func(context.Context) ([]status.BucketUsage, bool, error) {
		return []status.BucketUsage{{Bucket: name, Classes: []status.ClassUsage{{Class: "STANDARD", Objects: 1}}}}, true, nil
	}, time.Now)
	m.WatchEvents(func(context.Context) ([]status.EventLoad, []status.BucketLoad, error) {
		return nil, []status.BucketLoad{{Bucket: name, Target: "hooks"}}, nil
	}, time.Now)

	public := scrapeFrom(t, m.Handler())
	for line := range strings.Lines(public) {
		if strings.Contains(line, name) {
			t.Errorf("got %q, want no name of a bucket", line)
		}
	}
	wantLines(t, public, `cairn_replication_pending{site="east"} 3`, `cairn_condition{condition="quota",subject=""} 1`,
		`cairn_condition{condition="bucket-restore",subject=""} 1`)
	wantLines(t, scrapeFrom(t, m.BucketHandler()), `cairn_bucket_objects{bucket="payroll",class="STANDARD"} 1`,
		`cairn_bucket_events_queued{bucket="payroll",target="hooks"} 0`,
		`cairn_bucket_replication_pending{bucket="payroll",remote_bucket="payroll",site="east"} 3`)
}
