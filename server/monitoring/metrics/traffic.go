package metrics

import "github.com/prometheus/client_golang/prometheus"

// WatchTraffic adds the bytes between zones. source must not block.
func (m *Metrics) WatchTraffic(source func(report func(peer, zone, purpose string, bytes int64))) {
	desc := prometheus.NewDesc("cairn_cross_zone_bytes_total",
		"Bytes that this node's requests have moved to and from a node of another zone: shards for clients (write, read) and for background work (repair), metadata, and other.",
		[]string{"peer", "zone", "purpose"}, nil)
	m.registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		source(func(peer, zone, purpose string, bytes int64) {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(bytes), peer, zone, purpose)
		})
	}))
}
