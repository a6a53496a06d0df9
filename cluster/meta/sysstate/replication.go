package sysstate

import (
	"cmp"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// replicationBytesMax limits the encoded replication rules of a bucket. Every range of the bucket has a copy.
const replicationBytesMax = 1 << 20

// CompareHomes orders the homes of a bucket: the higher one replaces the lower one on every site. Two sites that name
// a home with the same number while they cannot reach each other agree afterwards.
func CompareHomes(a, b *metapb.BucketHome) int {
	return cmp.Or(cmp.Compare(a.GetNumber(), b.GetNumber()), cmp.Compare(a.GetStore(), b.GetStore()))
}

// setReplication applies the parts of a configuration change that concern other stores to bk.
func (t *tx) setReplication(bk *metapb.SysBucket, op *metapb.SetBucketConfigOp) error {
	switch {
	case bk.Replication != nil && op.Versioning == metapb.Versioning_VERSIONING_SUSPENDED:
		return refuse(errs.InvalidState, "versioning cannot be suspended on a bucket with replication rules: delete the rules first")
	case op.Replication == nil && op.Home == nil && op.Import == nil:
		return nil
	case t.cmd.Version < uint32(topology.Format3):
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format3)
	case len(op.Replication.GetRules()) > 0 && cmp.Or(op.Versioning, bk.Versioning) != metapb.Versioning_VERSIONING_ENABLED:
		return refuse(errs.InvalidState, "replication needs versioning enabled")
	case op.Replication.SizeVT() > replicationBytesMax:
		return refuse(errs.InvalidArgument, "replication rules have at most %d bytes", replicationBytesMax)
	case op.Home != nil && CompareHomes(op.Home, bk.Home) < 0:
		return refuse(errs.Conflict, "the bucket has a later home")
	}
	if op.Import != nil {
		own := bk.Import.GetOwnLifecycle() // a client may have set it since the import has read the bucket
		if bk.Import = op.Import.Import; own && bk.Import != nil {
			bk.Import.OwnLifecycle = true
		}
	}
	if op.Home != nil {
		t.setHome(bk, op.Home)
	}
	if len(op.Replication.GetRules()) > 0 {
		bk.Replication = op.Replication
	} else if op.Replication != nil {
		bk.Replication = nil
	}
	return nil
}
