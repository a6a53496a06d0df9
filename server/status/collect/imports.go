package collect

import (
	"context"

	"cairn/server/migration/importer"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// importStatus returns the summary of a running import, or nil.
func (c *Collector) importStatus(ctx context.Context) *status.Import {
	s, err := c.Imports.Status(ctx)
	if errs.Is(err, errs.NotFound) || err == nil && s.Phase.Ended() {
		c.importing.Store(nil)
		return nil
	}
	if err != nil { // the last known state keeps its alarms from ending only because a group has no leader
		last := c.importing.Load()
		if last != nil {
			last = new(*last)
			last.Outdated = true
		}
		return last
	}
	now := &status.Import{
		Phase: string(s.Phase), Endpoint: s.Endpoint, Error: s.Error, ErrorSince: s.ErrorSince, Listed: s.Listed.Versions, ListedBytes: s.Listed.Bytes,
		Left: s.Left.Versions, LeftBytes: s.Left.Bytes, Failed: s.Failed, Unsent: s.Unsent,
	}
	if s.Phase == importer.Blocked {
		now.Problems = s.Problems
	}
	c.importing.Store(now)
	return now
}
