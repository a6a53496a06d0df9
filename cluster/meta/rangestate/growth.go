package rangestate

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Growth reports how much a command increases the state in r. It may be called concurrently.
//
// Writes of clients increase it, including tags, and locks increase it a little. Commands that remove data do not,
// because otherwise no space could be freed on a full drive. A delete or an expiry that may create a delete marker in a
// versioned bucket is rejected only a little earlier than these. Background commands and commands on buckets count as
// no growth: what they write is needed to remove other data.
func (m *Machine) Growth(r pebble.Reader, command []byte) topology.Growth {
	var cmd metapb.RangeCommand
	if cmd.UnmarshalVT(command) != nil {
		return topology.GrowthNone // it will be rejected
	}
	g, _ := m.growth(r, &cmd)
	return g
}

// growth implements Growth. known is false for a command that is missing in the switch.
func (m *Machine) growth(r pebble.Reader, cmd *metapb.RangeCommand) (g topology.Growth, known bool) {
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_PutObject, *metapb.RangeCommand_CreateUpload, *metapb.RangeCommand_PutPart, *metapb.RangeCommand_CompleteUpload:
		return topology.GrowthLarge, true
	case *metapb.RangeCommand_PutReplica:
		if op.PutReplica.GetRow().GetRemovedMs() != 0 {
			return topology.GrowthNone, true
		}
		return topology.GrowthLarge, true
	case *metapb.RangeCommand_Import:
		return topology.GrowthLarge, true
	case *metapb.RangeCommand_AmendImport:
		if op.AmendImport.GetForget() || op.AmendImport.GetDiscard() || op.AmendImport.GetWriteBack() != nil {
			return topology.GrowthNone, true
		}
		return topology.GrowthLarge, true
	case *metapb.RangeCommand_Walked, *metapb.RangeCommand_OrderByDate:
		return topology.GrowthSmall, true
	case *metapb.RangeCommand_UpdateVersion:
		return updateGrowth(op.UpdateVersion), true
	case *metapb.RangeCommand_DeleteObjects:
		if slices.ContainsFunc(op.DeleteObjects.GetEntries(), func(e *metapb.DeleteEntry) bool { return !e.HasVersion }) {
			return m.markerGrowth(r, op.DeleteObjects.Bucket), true
		}
		return topology.GrowthNone, true
	case *metapb.RangeCommand_Expire:
		if slices.ContainsFunc(op.Expire.GetEntries(), func(e *metapb.ExpireEntry) bool { return e.What == metapb.ExpireEntry_CURRENT }) {
			return m.markerGrowth(r, op.Expire.Bucket), true
		}
		return topology.GrowthNone, true
	case *metapb.RangeCommand_AbortUpload, *metapb.RangeCommand_DropGarbage, *metapb.RangeCommand_ExpandDoomed, *metapb.RangeCommand_Sweep, *metapb.RangeCommand_DropRepair,
		*metapb.RangeCommand_FenceBucket, *metapb.RangeCommand_DropBucket, *metapb.RangeCommand_AckEvents, *metapb.RangeCommand_TrimEvents, *metapb.RangeCommand_DropDeadEvents,
		*metapb.RangeCommand_SettleEntries, *metapb.RangeCommand_FreeHistory:
		return topology.GrowthNone, true // they remove data
	case *metapb.RangeCommand_RestoreKeys:
		return topology.GrowthNone, true // it moves rows, and the damage that it undoes may have filled the store
	case *metapb.RangeCommand_PutBucket, *metapb.RangeCommand_RewriteData, *metapb.RangeCommand_Touch, *metapb.RangeCommand_Tick, *metapb.RangeCommand_Split,
		*metapb.RangeCommand_CheckBounds, *metapb.RangeCommand_JudgeBounds, *metapb.RangeCommand_HoldEvents, *metapb.RangeCommand_FireTimers, *metapb.RangeCommand_EventsReady,
		*metapb.RangeCommand_Recovered, *metapb.RangeCommand_Resync,
		*metapb.RangeCommand_Freeze, *metapb.RangeCommand_Merge, *metapb.RangeCommand_SettleMerge, *metapb.RangeCommand_Thaw:
		return topology.GrowthNone, true // other work depends on them
	}
	return topology.GrowthNone, false
}

func updateGrowth(op *metapb.UpdateVersionOp) topology.Growth {
	switch change := op.GetChange().(type) {
	case *metapb.UpdateVersionOp_Tags:
		if len(change.Tags.GetTags()) == 0 {
			return topology.GrowthNone
		}
		return topology.GrowthLarge
	case *metapb.UpdateVersionOp_Acl:
		if len(change.Acl.GetAcl().GetGrants()) == 0 {
			return topology.GrowthNone
		}
		return topology.GrowthLarge
	case *metapb.UpdateVersionOp_LegalHold:
		if !change.LegalHold {
			return topology.GrowthNone // the version may be deleted afterwards
		}
	case *metapb.UpdateVersionOp_Retention:
		if change.Retention.GetMode() == "" {
			return topology.GrowthNone
		}
	}
	return topology.GrowthSmall
}

// markerGrowth returns the growth of a delete without a version ID. It creates a delete marker only in a bucket that
// has, or had, versioning enabled.
func (m *Machine) markerGrowth(r pebble.Reader, bucket uint64) topology.Growth {
	v, err := NewView(r, m.group)
	if err != nil {
		return topology.GrowthNone // executing the command will return the error
	}
	if row, err := v.Bucket(storage.BucketID(bucket)); err != nil || row.Versioning == metapb.Versioning_VERSIONING_NEVER {
		return topology.GrowthNone
	}
	return topology.GrowthMarker
}

// IsClientWrite reports whether a command changes objects for a client. Parts do not count, because a client notices
// their loss when it completes the upload. It may be called concurrently.
func (m *Machine) IsClientWrite(command []byte) bool {
	var cmd metapb.RangeCommand
	if cmd.UnmarshalVT(command) != nil {
		return false
	}
	switch cmd.Op.(type) {
	case *metapb.RangeCommand_PutObject, *metapb.RangeCommand_CompleteUpload, *metapb.RangeCommand_DeleteObjects,
		*metapb.RangeCommand_PutReplica, *metapb.RangeCommand_RestoreKeys:
		return true
	}
	switch cmd.GetUpdateVersion().GetChange().(type) {
	case *metapb.UpdateVersionOp_Tags, *metapb.UpdateVersionOp_Acl, *metapb.UpdateVersionOp_LegalHold, *metapb.UpdateVersionOp_Retention:
		return true
	}
	return false
}
