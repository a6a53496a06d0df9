package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// auditDescs describes the metrics of this node's audit records.
type auditDescs struct {
	records, dropped, delivered, refused *prometheus.Desc
	waiting, refusing, failing           *prometheus.Desc
	accessLines, accessDropped           *prometheus.Desc
}

func newAuditDescs(d func(name, help string, labels ...string) *prometheus.Desc) auditDescs {
	return auditDescs{
		records:       d("audit_records_total", "Audit records that this node made since its start."),
		dropped:       d("audit_dropped_total", "Audit records that were dropped for lack of space since the start."),
		delivered:     d("audit_delivered_total", "Audit records delivered to the trail's destination since the start."),
		refused:       d("audit_refused_total", "Audit records that the target rejected permanently since the start."),
		waiting:       d("audit_waiting_bytes", "Bytes of audit records that wait to be delivered."),
		refusing:      d("audit_refusing_requests", "1 if requests are refused because they could not be recorded."),
		failing:       d("audit_failing", "1 if audit records can't be written or delivered now."),
		accessLines:   d("access_log_lines_total", "Lines of buckets' access logs since the start."),
		accessDropped: d("access_log_dropped_total", "Lines of them that were dropped."),
	}
}

func (a *auditDescs) collect(ch chan<- prometheus.Metric, n *status.AuditNode) {
	if n == nil {
		return
	}
	for d, v := range map[*prometheus.Desc]int64{a.records: n.Records, a.dropped: n.Dropped, a.delivered: n.Delivered, a.refused: n.Refused, a.accessLines: n.AccessLines, a.accessDropped: n.AccessDropped} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	for d, v := range map[*prometheus.Desc]float64{a.waiting: float64(n.Waiting), a.refusing: yes(n.Refusing != ""), a.failing: yes(n.Trouble != "")} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
}
