package lifecycle

import (
	"cairn/server/status"
	"cairn/storage/topology"
)

// Report returns, for the admin API, what the worker of this node has done and still has to do.
func (w *Worker) Report(node topology.NodeID) status.Lifecycle {
	s := w.Status()
	now := w.cfg.Clock.Time().Std()
	out := status.Lifecycle{
		Node: string(node), Day: w.cfg.Day.String(), Rounds: s.Rounds, Running: s.Running, Rows: s.Rows,
		Seconds: s.Took.Seconds(), Expired: s.Expired, Removed: s.Removed, Aborted: s.Aborted, Transitioned: s.Transitioned,
		Retiered: s.Retiered, MovedBytes: s.MovedBytes, Error: s.LastErr,
	}
	if !s.Ended.IsZero() {
		ended := s.Ended.UTC()
		out.Ended = &ended
	}
	for _, r := range s.Rules {
		lag := r.Lag(now)
		out.Due += r.Due
		out.LagSeconds = max(out.LagSeconds, lag.Seconds())
		out.Rules = append(out.Rules, status.LifecycleRule{
			Bucket: r.Bucket, Rule: r.Rule, Done: r.Done, Due: r.Due, LagSeconds: lag.Seconds(), Waiting: r.Waiting,
		})
	}
	return out
}
