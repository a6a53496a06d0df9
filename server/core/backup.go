package core

import (
	"context"
	"io"

	"cairn/server/recovery/backup"
	"cairn/server/recovery/backup/export"
)

func (c *Core) exporter() export.Exporter {
	e := export.Exporter{Controller: c.Controller, Meta: c.Meta, Groups: c.Groups}
	if c.node != nil {
		e.Router = c.node.router
	}
	return e
}

// BackupRows is export.Exporter.BackupRows for this store.
func (c *Core) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error) {
	return c.exporter().BackupRows(ctx, from, w, ready)
}
