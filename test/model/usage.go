package model

import (
	"net/http"
	"time"

	"cairn/server/status"
)

// checkUsage checks the claim that requests are counted exactly once, even if a node restarts before it has saved them.
// It uses a bucket of its own, which no other step reads.
func checkUsage(c *call) error {
	const bucket = "metered"
	s, month := c.site, time.Now().UTC().Format("2006-01")
	leaving := len(filter(s.machines, func(m *machine) bool { return m.leaving })) > 0
	if !s.faultless() || s.hasFullDrive() || leaving || c.ref.clocksWrong || c.imports.running {
		return errSkip
	}
	var report status.UsageReport
	read := func() error { return s.runJSON(&report, "usage", bucket, "--month", month) }
	if err := read(); err != nil {
		return err
	}
	before, reads := report.Total.Reads, int64(1+c.choose(5))
	if _, err := s.send(request{method: http.MethodPut, bucket: bucket}); err != nil {
		return err
	}
	for range reads {
		c.meteredReads++
		if _, err := s.send(request{method: http.MethodHead, bucket: bucket}); err != nil {
			return err
		}
	}
	if _, err := s.send(request{method: http.MethodDelete, bucket: bucket}); err != nil {
		return err
	}
	cutPlanned := len(filter(s.running(), func(m *machine) bool { return m.process.changesLeft.Load() > 0 })) > 0
	if c.choose(2) == 1 && s.faultless() && !cutPlanned { // a crash may lose counts
		if err := restart(c); err != nil {
			return err
		}
	}
	time.Sleep(130 * time.Second) // two attempts to save
	if err := read(); err != nil || !s.faultless() || time.Now().UTC().Format("2006-01") != month {
		return err
	}
	if got := report.Total.Reads; got < before+reads || got > c.meteredReads {
		c.refute(FalseUsage, "%s reports %d reads, want from %d to %d", s.name, got, before+reads, c.meteredReads)
	}
	return nil
}
