package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// setHistory applies the part of a configuration change that concerns history to bk. The proposer decides when a
// shorter period begins, because only it has the store's proven time. Without the generation that it has read, it can
// only make the period longer.
func (t *tx) setHistory(bk *metapb.SysBucket, op *metapb.SetBucketConfigOp) error {
	switch {
	case op.Import.GetImport() != nil && bk.Import == nil && bk.History.GetDays() > 0:
		return refuse(errs.InvalidState, "a bucket that keeps history cannot be imported into")
	case op.History == nil:
	case t.cmd.Version < uint32(topology.Format4):
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format4)
	case op.IfGeneration == 0:
		if op.History.Days > bk.History.GetDays() {
			bk.History = op.History
		}
	case op.IfGeneration != bk.Generation:
		return refuse(errs.Conflict, "the bucket's settings have changed meanwhile: try again")
	case bk.Import != nil && op.History.Days > bk.History.GetDays():
		return refuse(errs.InvalidState, "the bucket is being imported: enable history when 'cairn import status' shows that the import has ended")
	default:
		bk.History = op.History
	}
	return nil
}
