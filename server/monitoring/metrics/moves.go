package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
)

// moveDescs describes the metrics of data movement, of the data at risk, and of the free space forecast.
type moveDescs struct {
	left, seconds            *prometheus.Desc
	risk, riskBytes          *prometheus.Desc
	room, zoneBytes          *prometheus.Desc
	nodeUp, warnings, leaves *prometheus.Desc
}

func newMoveDescs(d func(name, help string, labels ...string) *prometheus.Desc) moveDescs {
	return moveDescs{
		left:      d("move_left_bytes", "Bytes that are still to be written because drives lack shards (repair), a node or drive is being removed (leave), data is in an older layout (lift), or drives are not evenly full (even).", "kind"),
		seconds:   d("move_left_seconds", "How long that will take, about; absent while it is not known.", "kind"),
		risk:      d("at_risk_objects", "Objects that lack shards or copies, about; spare 0: those that another lost drive may take away.", "spare"),
		riskBytes: d("at_risk_bytes", "Bytes of them.", "spare"),
		room:      d("room_seconds", "Time until the store is full, at the rate of the last day or week; absent while it is not known, or nothing is added."),
		zoneBytes: d("zone_bytes", "Space of the file systems of the zone's drives: total and free, each counted once.", "zone", "kind"),
		nodeUp:    d("node_up", "1 if the node responds to this one.", "node", "zone"),
		warnings:  d("warnings", "What cairn status warns of."),
		leaves:    d("leave_stuck", "Drives and nodes whose removal needs an operator."),
	}
}

func (m *moveDescs) collect(ch chan<- prometheus.Metric, s *status.Status) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	left, seconds := map[string]float64{}, map[string]float64{}
	for _, kind := range []string{status.MoveRepair, status.MoveRemove, status.MoveReencode, status.MoveEven} {
		left[kind] = 0
	}
	for _, v := range s.Moves { // several removals may be in progress
		left[v.Kind] += float64(v.Left)
		seconds[v.Kind] = max(seconds[v.Kind], v.Seconds)
	}
	for kind, v := range left {
		if !s.MovesKnown {
			break // the value is unknown
		}
		gauge(m.left, v, kind)
		if seconds[kind] > 0 {
			gauge(m.seconds, seconds[kind], kind)
		}
	}
	if r := s.Redundancy.AtRisk; r != nil {
		gauge(m.risk, float64(r.Objects-r.BareObjects), "some")
		gauge(m.risk, float64(r.BareObjects), "0")
		gauge(m.riskBytes, float64(r.Bytes-r.BareBytes), "some")
		gauge(m.riskBytes, float64(r.BareBytes), "0")
	}
	if s.Forecast != nil {
		gauge(m.room, max(0, time.Until(s.Forecast.Until).Seconds()))
	}
	for _, z := range s.Zones {
		gauge(m.zoneBytes, float64(z.BytesTotal), z.Name, "total")
		gauge(m.zoneBytes, float64(z.BytesFree), z.Name, "free")
	}
	for _, n := range s.Nodes {
		gauge(m.nodeUp, yes(n.State == "active" && !n.Silent), n.Name, n.Zone)
	}
	stuck := 0
	for _, l := range s.Removals {
		if l.Stuck {
			stuck++
		}
	}
	gauge(m.leaves, float64(stuck))
	gauge(m.warnings, float64(len(s.Warnings)))
}
