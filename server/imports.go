package server

import (
	"context"

	"cairn/server/migration/importer"
)

// callersImports makes the caller who starts an import the origin of its site, and of the keys that it creates.
type callersImports struct {
	importer.Operations
	s *Server
}

func (c callersImports) Start(ctx context.Context, o importer.Options) (err error) {
	if o.Creator, err = c.s.callerOrigin(ctx); err != nil {
		return err
	}
	return c.Operations.Start(ctx, o)
}
