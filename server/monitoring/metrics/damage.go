package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// damageDescs describes the metrics of lost and damaged data, and of scrub.
type damageDescs struct {
	whole, lost, damaged, unreadable, corrupt *prometheus.Desc
	scrubEnded, scrubShards                   *prometheus.Desc
}

func newDamageDescs(d func(name, help string, labels ...string) *prometheus.Desc) damageDescs {
	return damageDescs{
		whole:       d("whole", "1 if everything was checked, and nothing is known to be missing, damaged or lost."),
		lost:        d("lost_objects", "Objects known to have lost so many shards that they cannot be read completely."),
		damaged:     d("damaged_shards", "Shards found missing or corrupt and not repaired yet, excluding the repair queue and drives being rebuilt."),
		unreadable:  d("unreadable_placement_groups", "Placement groups in use with fewer drives up than reading needs: requests for some objects return 503."),
		corrupt:     d("drive_rotten_shards", "Different shards found damaged on the drive, repaired or not; it stops at 64.", "drive", "node", "zone", "path"),
		scrubEnded:  d("scrub_last_pass_timestamp_seconds", "When the node's latest pass of scrub ended; 0 if none did.", "node"),
		scrubShards: d("scrub_last_pass_shards", "Shards that the node's latest pass of scrub read, found bad, and repaired.", "node", "result"),
	}
}

func (m *damageDescs) collect(ch chan<- prometheus.Metric, s *status.Status) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	r := &s.Redundancy
	gauge(m.whole, yes(r.Whole))
	gauge(m.lost, float64(r.LostObjects))
	gauge(m.damaged, float64(r.DamagedShards))
	gauge(m.unreadable, float64(r.Unreadable))
	for _, d := range s.Drives {
		gauge(m.corrupt, float64(d.CorruptShards), d.ID, nodeLabel(&d), d.Zone, d.Path)
	}
	for _, p := range r.Scrub {
		ended := 0.0
		if p.Ended != nil {
			ended = float64(p.Ended.Unix())
		}
		gauge(m.scrubEnded, ended, p.Node)
		gauge(m.scrubShards, float64(p.Shards), p.Node, "read")
		gauge(m.scrubShards, float64(p.Bad), p.Node, "bad")
		gauge(m.scrubShards, float64(p.Repaired), p.Node, "mended")
	}
}
