package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// loadDescs describes the metrics of the load on the metadata of objects.
type loadDescs struct{ ranges, nodes, leads, served *prometheus.Desc }

func newLoadDescs(d func(name, help string, labels ...string) *prometheus.Desc) loadDescs {
	return loadDescs{
		ranges: d("range_load", "Writes and reads per second of the range, in the last five seconds.", "group", "kind"),
		nodes:  d("node_load", "Writes and reads per second of the ranges that the node leads, and writes that its replicas apply.", "node", "zone", "kind"),
		leads:  d("node_led_ranges", "Ranges that the node leads.", "node", "zone"),
		served: d("led_requests_total", "Writes and reads that this node has served as a leader of ranges.", "kind"),
	}
}

func (m *loadDescs) collect(ch chan<- prometheus.Metric, l *status.Load) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for _, r := range l.Ranges {
		id := strconv.FormatUint(r.Group, 10)
		gauge(m.ranges, r.Writes, id, "write")
		gauge(m.ranges, r.Reads, id, "read")
	}
	for _, n := range l.Nodes {
		gauge(m.nodes, n.Writes, n.Node, n.Zone, "write")
		gauge(m.nodes, n.Reads, n.Node, n.Zone, "read")
		gauge(m.nodes, n.Applied, n.Node, n.Zone, "apply")
		gauge(m.leads, float64(n.Leads), n.Node, n.Zone)
	}
	ch <- prometheus.MustNewConstMetric(m.served, prometheus.CounterValue, float64(l.Writes), "write")
	ch <- prometheus.MustNewConstMetric(m.served, prometheus.CounterValue, float64(l.Reads), "read")
}
