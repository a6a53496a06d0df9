package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// protectionDescs describes the metrics of what may fail, and of the usable space.
type protectionDescs struct{ tolerated, planMet, usable *prometheus.Desc }

func newProtectionDescs(d func(name, help string, labels ...string) *prometheus.Desc) protectionDescs {
	return protectionDescs{
		tolerated: d("tolerated_failures", "How many more drives, nodes or zones may fail now, as alternatives. Nodes and zones are counted up to 1.", "domain"),
		planMet:   d("class_target_met", "1 if the storage class survives all it means to with these drives.", "class", "scheme"),
		usable:    d("usable_bytes", "Estimated bytes of large STANDARD objects that still fit; 0 if the store is full."),
	}
}

func (m *protectionDescs) collect(ch chan<- prometheus.Metric, s *status.Status) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	if p := s.Protection; p != nil {
		gauge(m.tolerated, float64(p.Drives), "drive")
		gauge(m.tolerated, yes(p.Node), "node")
		gauge(m.tolerated, yes(p.Zone), "zone")
	}
	for _, p := range s.Plans {
		gauge(m.planMet, yes(p.Met), p.Class, p.Scheme)
	}
	if s.Space != nil {
		gauge(m.usable, float64(s.Space.UsableBytes))
	}
}
