package server

import (
	"context"

	"cairn/server/migration/importer"
)

// callersImports makes the caller who starts an import the origin of the keys that it creates.
type callersImports struct {
	importer.Operations
	s *Server
}

func (c callersImports) Start(ctx context.Context, o importer.Options) (err error) {
	who := c.s.creator(ctx)
	if o.Creator = who.Origin; who.ConfiguredKey != nil {
		if o.Creator, err = c.s.finder.ConfiguredOrigin(ctx, who.ConfiguredKey); err != nil {
			return err
		}
	}
	return c.Operations.Start(ctx, o)
}
