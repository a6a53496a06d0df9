package core

import "cairn/server/status/overview"

func (c *Core) liftHere() *overview.ReencodeReport {
	l := &overview.ReencodeReport{Groups: c.Repair.Reencoder.Status()}
	for _, w := range c.Runner.Status() {
		if w.Name == c.Repair.Reencoder.Name() && w.ETAOK {
			l.Seconds = w.ETA.Seconds()
		}
	}
	return l
}
