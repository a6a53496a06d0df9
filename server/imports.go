package server

import (
	"context"
	"slices"

	"cairn/server/migration/importer"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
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

// checkNoRollback lets no bucket get a write-back while the store can still be rolled back, because earlier releases start
// it without the operator's consent.
func (c callersImports) checkNoRollback(ctx context.Context, o importer.Options, format topology.Format) error {
	if o.NoWriteBack || format >= topology.Format7 {
		return nil
	}
	last, err := c.Status(ctx)
	if err == nil && !addsWriteBack(o, last) {
		return nil
	}
	if err != nil && !errs.Is(err, errs.NotFound) {
		return err
	}
	return errs.New(errs.NotImplemented, "import", "",
		"the previous release would overwrite objects in the old store after a rollback: first end the upgrade with 'cairn cluster finalize'")
}

// addsWriteBack reports whether a start without NoWriteBack may give a write-back to a bucket that has none in the last
// import.
func addsWriteBack(o importer.Options, last *importer.Status) bool {
	if last.Phase.Ended() || o.ResetOptions {
		return true
	}
	isNew := func(name string) bool {
		return !slices.ContainsFunc(last.Buckets, func(b importer.BucketStatus) bool { return b.Name == name })
	}
	return last.WriteBack && slices.ContainsFunc(o.Buckets, isNew)
}
