package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// importDescs describes the metrics of an import. They exist only while it runs, and are the same on every node.
type importDescs struct {
	phase, waiting, listed, listedBytes, left, leftBytes, failed, unsent, problems *prometheus.Desc
}

func newImportDescs(d func(name, help string, labels ...string) *prometheus.Desc) importDescs {
	return importDescs{
		phase:       d("import_phase", "1 for the phase of the import from another store.", "phase"),
		waiting:     d("import_waiting", "1 while an error keeps the import from continuing."),
		listed:      d("import_listed_versions", "Versions found in the old store so far."),
		listedBytes: d("import_listed_bytes", "Bytes of these versions."),
		left:        d("import_left_versions", "Listed versions that are not copied yet."),
		leftBytes:   d("import_left_bytes", "Bytes of these versions."),
		failed:      d("import_failed_versions", "Versions that could not be copied in the last attempt."),
		unsent:      d("import_unsent_writes", "New writes that the old store does not have yet."),
		problems:    d("import_problems", "Problems that keep the import from finishing."),
	}
}

func (d *importDescs) collect(ch chan<- prometheus.Metric, i *status.Import) {
	if i == nil || i.Outdated { // an unknown value is absent
		return
	}
	ch <- prometheus.MustNewConstMetric(d.phase, prometheus.GaugeValue, 1, i.Phase)
	for desc, n := range map[*prometheus.Desc]int64{
		d.waiting: int64(min(len(i.Error), 1)), d.listed: i.Listed, d.listedBytes: i.ListedBytes, d.left: i.Left, d.leftBytes: i.LeftBytes,
		d.failed: i.Failed, d.unsent: i.Unsent, d.problems: i.Problems,
	} {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n))
	}
}
