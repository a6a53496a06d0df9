package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

func newCertificateDesc(d func(name, help string, labels ...string) *prometheus.Desc) *prometheus.Desc {
	return d("certificate_days_left", "Days until a certificate ends: of a node, of the cluster's authority, or for S3.", "of", "node")
}

func collectCertificates(ch chan<- prometheus.Metric, d *prometheus.Desc, s *status.Status) {
	for _, c := range s.Certificates {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(c.DaysLeft), c.Of, c.Node)
	}
}
