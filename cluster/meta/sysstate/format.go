package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// raiseFormat finalizes a format. This cannot be undone: older releases cannot read what is written from now on.
func (t *tx) raiseFormat(op *metapb.RaiseFormatOp) error {
	format := op.GetFormat()
	if format == 0 || format > t.cmd.Version {
		return refuse(errs.InvalidArgument, "format %d cannot be made final by a command of version %d", format, t.cmd.Version)
	}
	if format <= t.store.StoreFormat {
		return nil // it is final already
	}
	if op.IfVersion != 0 && op.IfVersion != t.store.Version {
		return refuse(errs.Conflict, "the topology has changed: a node that does not know format %d may have joined", format)
	}
	t.store.StoreFormat, t.moved = format, true
	return nil
}
