package metrics

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// eventDescs describes the metrics of the queues in the ranges that this node leads. Their sum over all nodes is the
// total.
type eventDescs struct {
	queued, queuedBytes, oldest, held *prometheus.Desc
}

func newEventDescs(d func(name, help string, labels ...string) *prometheus.Desc) eventDescs {
	return eventDescs{
		queued:      d("events_queued", "Events that wait for the target in the ranges led on this node.", "target"),
		queuedBytes: d("events_queued_bytes", "Bytes that they take in the metadata.", "target"),
		oldest:      d("events_oldest_seconds", "How long the oldest of them waits; 0 if none does.", "target"),
		held:        d("events_held", "1 if the target's queue is full in one of these ranges and writes that would make another event are refused.", "target"),
	}
}

func (e *eventDescs) collect(ch chan<- prometheus.Metric, loads []status.EventLoad) {
	for _, l := range loads {
		gauge := func(d *prometheus.Desc, v float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, l.Target)
		}
		gauge(e.queued, float64(l.Queued))
		gauge(e.queuedBytes, float64(l.QueuedBytes))
		gauge(e.oldest, l.OldestSeconds)
		gauge(e.held, yes(l.Held))
	}
}

// EventSource returns the totals of the store's events, by target, and by bucket and target. It returns no buckets if
// there are too many to list.
type EventSource func(ctx context.Context) (targets []status.EventLoad, buckets []status.BucketLoad, err error)

// eventCollector converts the totals of events to counters. They cover the whole store and are the same on every node,
// because leaders change, and with them the events that a single node could count.
type eventCollector struct {
	look                              EventSource
	now                               func() time.Time
	told                              *prometheus.Desc
	delivered, dead, dropped          *prometheus.Desc
	bucketQueued                      *prometheus.Desc
	bucketSent, bucketDead, bucketNot *prometheus.Desc

	mu      sync.Mutex // only one read at a time
	looked  time.Time
	ok      bool
	targets []status.EventLoad
	buckets []status.BucketLoad
}

// WatchEvents adds metrics of the events' totals. These are read again when they are older than half a minute.
func (m *Metrics) WatchEvents(look EventSource, now func() time.Time) {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("cairn_"+name, help, labels, nil)
	}
	m.registry.MustRegister(&eventCollector{
		look: look, now: now,
		told:         d("event_metrics", "1 if what became of events could be read from all ranges."),
		delivered:    d("events_delivered_total", "Events that the target accepted, in total for the whole store.", "target"),
		dead:         d("events_dead_total", "Events that have become dead letters, in total for the whole store.", "target"),
		dropped:      d("events_dropped_total", "Events that were dropped undelivered, in total for the whole store.", "target"),
		bucketQueued: d("bucket_events_queued", "Events of the bucket that wait for the target, in the whole store.", "bucket", "target"),
		bucketSent:   d("bucket_events_delivered_total", "Events of the bucket that the target took.", "bucket", "target"),
		bucketDead:   d("bucket_events_dead_total", "Events of the bucket that have become dead letters.", "bucket", "target"),
		bucketNot:    d("bucket_events_dropped_total", "Events of the bucket that were dropped undelivered.", "bucket", "target"),
	})
}

// Describe sends nothing, because the set of metrics depends on targets and buckets.
func (c *eventCollector) Describe(chan<- *prometheus.Desc) {}

func (c *eventCollector) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.now(); c.looked.IsZero() || now.Sub(c.looked) >= bucketsEvery {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		var err error
		c.targets, c.buckets, err = c.look(ctx)
		c.looked, c.ok = now, err == nil
	}
	ch <- prometheus.MustNewConstMetric(c.told, prometheus.GaugeValue, yes(c.ok))
	if !c.ok { // if a range were missing from the sums for a while, the counters would appear to have been reset
		return
	}
	counter := func(d *prometheus.Desc, v int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	for _, t := range c.targets {
		counter(c.delivered, t.Delivered, t.Target)
		counter(c.dead, t.Dead, t.Target)
		counter(c.dropped, t.Dropped, t.Target)
	}
	for _, b := range c.buckets {
		ch <- prometheus.MustNewConstMetric(c.bucketQueued, prometheus.GaugeValue, float64(b.Queued), b.Bucket, b.Target)
		counter(c.bucketSent, b.Delivered, b.Bucket, b.Target)
		counter(c.bucketDead, b.Dead, b.Bucket, b.Target)
		counter(c.bucketNot, b.Dropped, b.Bucket, b.Target)
	}
}
