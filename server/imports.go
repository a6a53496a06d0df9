package server

import (
	"context"

	"cairn/cluster"
	"cairn/server/migration/importer"
	"cairn/storage/errs"
)

// callersImports makes the caller who starts an import the origin of the keys that it creates.
type callersImports struct {
	importer.Operations
	s *Server
}

func (c callersImports) Start(ctx context.Context, o importer.Options) (err error) {
	if err := c.checkNoRollback(ctx, o, c.s.core.Format()); err != nil {
		return err
	}
	who := c.s.creator(ctx)
	if o.Creator = who.Origin; who.ConfiguredKey != nil {
		if o.Creator, err = c.s.finder.ConfiguredOrigin(ctx, who.ConfiguredKey); err != nil {
			return err
		}
	}
	return c.Operations.Start(ctx, o)
}

// checkNoRollback rejects a new import while the store can still be rolled back, because earlier releases start the
// write-back without the operator's consent.
func (c callersImports) checkNoRollback(ctx context.Context, o importer.Options, format cluster.Format) error {
	if o.NoWriteBack || format >= cluster.Format7 {
		return nil
	}
	last, err := c.Status(ctx)
	if err == nil && !last.Phase.Ended() {
		return nil
	}
	if err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	return errs.New(errs.NotImplemented, "import", "",
		"the previous release would overwrite objects in the old store after a rollback: first end the upgrade with 'cairn cluster finalize'")
}
