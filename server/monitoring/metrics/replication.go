package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// replicationDescs describes the metrics of replication. They cover the whole store, and are the same on every node.
type replicationDescs struct {
	site, bucket             queueDescs
	interrupted, differences *prometheus.Desc
	sent, sentBytes          *prometheus.Desc
	bucketsMax               *atomic.Int64 // with more destinations than this, only sites have metrics
}

type queueDescs struct{ lag, pending, bytes, failed *prometheus.Desc }

func newReplicationDescs(d func(name, help string, labels ...string) *prometheus.Desc) replicationDescs {
	queue := func(prefix string, labels ...string) queueDescs {
		return queueDescs{
			lag:     d(prefix+"_lag_seconds", "Age of the oldest change that has not arrived; 0 if all have.", labels...),
			pending: d(prefix+"_pending", "Queued changes, including failed ones.", labels...),
			bytes:   d(prefix+"_pending_bytes", "Bytes of the queued changes.", labels...),
			failed:  d(prefix+"_failed", "Changes that have failed, and are retried.", labels...),
		}
	}
	ofBucket := []string{"bucket", "site", "remote_bucket"}
	return replicationDescs{
		site: queue("replication", "site"), bucket: queue("bucket_replication", ofBucket...), bucketsMax: &atomic.Int64{},
		interrupted: d("replication_interrupted", "Destination buckets at the site to which nothing can be sent now.", "site"),
		differences: d("replication_differences", "Versions that the site lacked, or had in another state, in the last comparisons.", "site"),
		sent:        d("bucket_replication_sent_total", "Changes that the destination has acknowledged.", ofBucket...),
		sentBytes:   d("bucket_replication_sent_bytes_total", "Bytes of these changes.", ofBucket...),
	}
}

// WatchReplicatedBuckets adds metrics of replication for each bucket and destination, up to n of them.
func (m *Metrics) WatchReplicatedBuckets(n int) {
	if m.status != nil {
		m.status.replication.bucketsMax.Store(int64(n))
	}
}

func (d *replicationDescs) collect(ch chan<- prometheus.Metric, s *status.Status) {
	if s.ReplicationOutdated { // an unknown value is absent
		return
	}
	type sum struct {
		status.Replication
		interrupted, differences uint64
	}
	sites := map[string]*sum{}
	for i := range s.Replication {
		r := &s.Replication[i]
		if sites[r.Site] == nil {
			sites[r.Site] = &sum{}
		}
		at := sites[r.Site]
		at.LagSeconds, at.Pending, at.Failed, at.PendingBytes = max(at.LagSeconds, r.LagSeconds), at.Pending+r.Pending, at.Failed+r.Failed, at.PendingBytes+r.PendingBytes
		if r.Error != "" {
			at.interrupted++
		}
		if r.Differs() {
			at.differences += r.Comparison.Lacking
		}
		if int64(len(s.Replication)) <= d.bucketsMax.Load() {
			d.bucket.collect(ch, r, r.Bucket, r.Site, r.RemoteBucket)
			ch <- prometheus.MustNewConstMetric(d.sent, prometheus.CounterValue, float64(r.Sent), r.Bucket, r.Site, r.RemoteBucket)
			ch <- prometheus.MustNewConstMetric(d.sentBytes, prometheus.CounterValue, float64(r.SentBytes), r.Bucket, r.Site, r.RemoteBucket)
		}
	}
	for name, at := range sites {
		d.site.collect(ch, &at.Replication, name)
		ch <- prometheus.MustNewConstMetric(d.interrupted, prometheus.GaugeValue, float64(at.interrupted), name)
		ch <- prometheus.MustNewConstMetric(d.differences, prometheus.GaugeValue, float64(at.differences), name)
	}
}

func (d *queueDescs) collect(ch chan<- prometheus.Metric, r *status.Replication, labels ...string) {
	ch <- prometheus.MustNewConstMetric(d.lag, prometheus.GaugeValue, r.LagSeconds, labels...)
	ch <- prometheus.MustNewConstMetric(d.pending, prometheus.GaugeValue, float64(r.Pending+r.Failed), labels...)
	ch <- prometheus.MustNewConstMetric(d.bytes, prometheus.GaugeValue, float64(r.PendingBytes), labels...)
	ch <- prometheus.MustNewConstMetric(d.failed, prometheus.GaugeValue, float64(r.Failed), labels...)
}
