// Package metrics counts events in cairn, and exports the counters and the status in Prometheus's
// format. Each Metrics has its own registry: nothing is global.
//
// Names begin with cairn_, units come last (_seconds, _bytes), and counters end in _total.
package metrics

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"cairn/server/status"
)

// opsMax limits the values of the label "operation". S3 has fewer operations.
const opsMax = 200

// scrapeTimeout limits how long a scrape waits for the status.
const scrapeTimeout = 5 * time.Second

// Metrics contains the counters of one process.
type Metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec   // operation, status
	seconds  *prometheus.HistogramVec // operation
	received *prometheus.CounterVec   // operation
	sent     *prometheus.CounterVec   // operation
	inFlight prometheus.Gauge
	status   *statusCollector // may be nil

	rateRejected, rateDelayed *prometheus.CounterVec // scope, limit

	ops struct {
		sync.RWMutex
		byName map[string]*operation
	}
}

// operation contains the counters of one operation. They are looked up only once, so that requests need no label
// hashing.
type operation struct {
	name     string
	seconds  prometheus.Observer
	received prometheus.Counter
	sent     prometheus.Counter
	statuses [600]struct {
		once    sync.Once
		counter prometheus.Counter
	}
}

// New returns new counters. look returns the current status at each scrape. If it is nil, those metrics are absent.
func New(look func(context.Context) (status.Status, error)) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cairn_s3_requests_total", Help: "S3 requests completed, by operation and HTTP status."}, []string{"operation", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "cairn_s3_request_seconds", Help: "Time from the request's headers to the last byte of its response.",
			Buckets: status.TrafficBounds()}, []string{"operation"}),
		received: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cairn_s3_received_bytes_total", Help: "Bytes of request bodies, decoded."}, []string{"operation"}),
		sent: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "cairn_s3_sent_bytes_total", Help: "Bytes of response bodies."}, []string{"operation"}),
		inFlight: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "cairn_s3_requests_in_flight", Help: "S3 requests being served now."}),
	}
	m.ops.byName = map[string]*operation{}
	m.registry.MustRegister(m.requests, m.seconds, m.received, m.sent, m.inFlight,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registerRateLimits()
	if look != nil {
		m.status = newStatusCollector(look)
		m.registry.MustRegister(m.status)
	}
	return m
}

// Handler serves the metrics that name no bucket, because it needs no credentials.
func (m *Metrics) Handler() http.Handler { return m.handler(false) }

// BucketHandler serves the others.
func (m *Metrics) BucketHandler() http.Handler { return m.handler(true) }

// handler chooses by the labels, so that a new metric cannot get to the wrong side.
func (m *Metrics) handler(ofBuckets bool) http.Handler {
	gather := func() ([]*dto.MetricFamily, error) {
		all, err := m.registry.Gather()
		return slices.DeleteFunc(all, func(f *dto.MetricFamily) bool { return namesBuckets(f) != ofBuckets }), err
	}
	return promhttp.HandlerFor(prometheus.GathererFunc(gather), promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

func namesBuckets(f *dto.MetricFamily) bool {
	isBucket := func(l *dto.LabelPair) bool { return strings.HasSuffix(l.GetName(), "bucket") }
	return slices.ContainsFunc(f.GetMetric(), func(m *dto.Metric) bool { return slices.ContainsFunc(m.GetLabel(), isBucket) })
}

// Register adds a collector of another part of the process.
func (m *Metrics) Register(c prometheus.Collector) error { return m.registry.Register(c) }

// Begin adds a request to the number of requests in progress. The caller calls end when the request has ended.
func (m *Metrics) Begin() (end func()) {
	m.inFlight.Inc()
	return m.inFlight.Dec
}

// Request counts one completed request: its operation ("PutObject"), the HTTP status, the bytes of its body (in) and of
// the response (out), and its duration. It is safe for concurrent use and costs a fraction of a microsecond.
func (m *Metrics) Request(op string, code int, in, out int64, d time.Duration) {
	o := m.operation(op)
	o.seconds.Observe(d.Seconds())
	if in > 0 {
		o.received.Add(float64(in))
	}
	if out > 0 {
		o.sent.Add(float64(out))
	}
	if code < 0 || code >= len(o.statuses) {
		code = 0
	}
	s := &o.statuses[code]
	s.once.Do(func() { s.counter = m.requests.WithLabelValues(o.name, strconv.Itoa(code)) })
	s.counter.Inc()
}

func (m *Metrics) operation(name string) *operation {
	m.ops.RLock()
	o := m.ops.byName[name]
	m.ops.RUnlock()
	if o != nil {
		return o
	}
	m.ops.Lock()
	defer m.ops.Unlock()
	if o := m.ops.byName[name]; o != nil {
		return o
	}
	if len(m.ops.byName) >= opsMax {
		name = "other"
		if o := m.ops.byName[name]; o != nil {
			return o
		}
	}
	o = &operation{name: name, seconds: m.seconds.WithLabelValues(name), received: m.received.WithLabelValues(name), sent: m.sent.WithLabelValues(name)}
	m.ops.byName[name] = o
	return o
}
