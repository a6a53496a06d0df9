package server

import (
	"context"

	"cairn/server/migration/importer"
)

// callersImports makes the caller who starts an import the origin of the keys that it creates.
type callersImports struct{ importer.Operations }

func (c callersImports) Start(ctx context.Context, o importer.Options) error {
	if who := adminCaller(ctx).Identity; who != nil {
		o.Creator = who.Origin
	}
	return c.Operations.Start(ctx, o)
}
