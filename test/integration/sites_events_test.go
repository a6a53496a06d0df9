//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/events"
	"cairn/server/status"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// replicationEvents returns the bucket's events of replication, one line for each, in the order in which they occurred.
func (p *place) replicationEvents() (lines []string) {
	p.Helper()
	p.must(p.core().Events.Tail(p.Context(), events.TailQuery{Bucket: bucket, From: "begin"}, func(l *status.EventLine) error {
		var record struct {
			EventName            string
			S3                   struct{ Object struct{ Key string } }
			ReplicationEventData struct{ ReplicationRuleID, S3Operation, Threshold, FailureReason string }
		}
		if len(l.Event) == 0 {
			return nil
		}
		err := json.Unmarshal(l.Event, &record)
		if name, is := strings.CutPrefix(record.EventName, "Replication:Operation"); is {
			d := record.ReplicationEventData
			if l.Bridge {
				p.Errorf("EventBridge gets %s", l.Event)
			}
			if strings.Contains(d.FailureReason, "SSE-C") {
				d.FailureReason = "SSE-C"
			}
			lines = append(lines, fmt.Sprint(name, " ", record.S3.Object.Key, " ", d.ReplicationRuleID, " ", d.S3Operation, " ", d.Threshold, d.FailureReason))
		}
		return err
	}))
	return lines
}

// A failure, a missed threshold and the arrival after it each cause one event. The threshold is that of the version's
// own rule.
func TestFailuresAndDelaysCauseOneEventEach(t *testing.T) {
	tier.Integration(t)
	small(t, func(t *testing.T, w *sitesWorld) {
		c, yes := w.east.core(), true
		w.east.must(c.Events.AddTarget(t.Context(), &metapb.SysTarget{Name: "kept", Kind: "log"}, nil, false))
		w.east.must(c.Objects.PutBucketNotification(t.Context(), harness.Account, bucket, &metapb.NotificationConfig{EventBridge: true, Rules: []*metapb.NotificationRule{
			{Id: "n", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::kept", Events: []string{"s3:Replication:*"}},
		}}))
		rule := func(id string, metrics bool, minutes uint32) *metapb.ReplicationRule {
			return &metapb.ReplicationRule{Id: id, Filter: &metapb.LifecycleFilter{Prefix: id}, Site: "west", Bucket: bucket, DeleteMarkers: &yes, Metrics: &metrics, MetricsMinutes: minutes}
		}
		w.east.replicate(&metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{rule("quick", true, 1), rule("slow", true, 3), rule("silent", false, 1)}})
		var want []string
		then := func(more ...string) {
			t.Helper()
			want = append(want, more...)
			wait.NoError(t, 20*time.Second, func() error { // less than the time until the next threshold
				got := w.east.replicationEvents()
				if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
					return fmt.Errorf("events %q, want %q", got, want)
				}
				return nil
			})
		}
		w.east.put("quick-in-time", nil)
		w.east.drain()
		w.setLink(netsim.Rule{Partition: true})
		w.east.put("quick", nil)
		w.east.delete("slow", "")
		w.east.put("silent", nil)
		time.Sleep(50 * time.Second)
		then()
		time.Sleep(100 * time.Second)
		then("MissedThreshold quick quick OBJECT_PUT PT1M")
		time.Sleep(time.Minute)
		then("MissedThreshold slow slow DELETE_MARKER PT3M")
		w.setLink()
		w.east.drain()
		then("ReplicatedAfterThreshold quick quick OBJECT_PUT PT1M", "ReplicatedAfterThreshold slow slow DELETE_MARKER PT3M")

		w.east.put("slow-secret", nil, func(in *objects.PutInput) {
			in.Encryption = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: &objects.CustomerKey{1}}
		})
		w.east.until("retried", func(s status.Replication) bool { return s.Failed == 1 && s.Failures[0].Attempts > 1 })
		then("FailedReplication slow-secret slow OBJECT_PUT SSE-C")
	})
}
