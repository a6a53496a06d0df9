package splitter

import "cairn/storage/topology"

// Fill returns the size of a range that is led here, as a share of the limit at which it splits. Every version since
// the last count is assumed to be an additional row. Fill returns 1 if the range has not been counted yet. It is safe
// for concurrent use.
func (s *Splitter) Fill(g topology.GroupID) float64 {
	if fills := s.fills.Load(); fills != nil {
		if fill, ok := (*fills)[g]; ok {
			return fill
		}
	}
	return 1
}

// BytesMax returns the size at which a range splits.
func (s *Splitter) BytesMax() int64 { return s.cfg.BytesMax }

// publishFills updates what Fill returns.
func (s *Splitter) publishFills() {
	fills := map[topology.GroupID]float64{}
	for g, t := range s.ranges {
		if t.countedAt.IsZero() || t.counting != nil {
			continue
		}
		rows := float64(t.rows) + float64(t.added)
		fills[g] = max(rows/float64(s.cfg.RowsMax), rows*float64(t.bytes/max(t.rows, 1))/float64(s.cfg.BytesMax))
	}
	s.fills.Store(&fills)
}
