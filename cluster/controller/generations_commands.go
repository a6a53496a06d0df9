package controller

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// stateReader implements multiraft.StateReader.
type stateReader struct{}

func (stateReader) Bounds(state pebble.Reader, g topology.GroupID) (topology.Bounds, error) {
	return storedBounds(state, g)
}

// IsHousekeeping lists the commands that the store repeats or no longer needs. A new command therefore counts as a change.
func (stateReader) IsHousekeeping(g topology.GroupID, command []byte) bool {
	if g == topology.SystemGroup {
		return isSystemHousekeeping(command)
	}
	var cmd metapb.RangeCommand
	if cmd.UnmarshalVT(command) != nil {
		return false
	}
	switch cmd.Op.(type) {
	case *metapb.RangeCommand_PutBucket, *metapb.RangeCommand_Touch, *metapb.RangeCommand_DropGarbage, *metapb.RangeCommand_ExpandDoomed,
		*metapb.RangeCommand_Sweep, *metapb.RangeCommand_DropRepair, *metapb.RangeCommand_Tick, *metapb.RangeCommand_Split,
		*metapb.RangeCommand_CheckBounds, *metapb.RangeCommand_JudgeBounds, *metapb.RangeCommand_AckEvents, *metapb.RangeCommand_HoldEvents,
		*metapb.RangeCommand_TrimEvents, *metapb.RangeCommand_EventsReady, *metapb.RangeCommand_Recovered, *metapb.RangeCommand_SettleEntries,
		*metapb.RangeCommand_Walked, *metapb.RangeCommand_Freeze, *metapb.RangeCommand_Merge, *metapb.RangeCommand_SettleMerge,
		*metapb.RangeCommand_Thaw:
		return true
	}
	return false
}

func isSystemHousekeeping(command []byte) bool {
	var cmd metapb.SysCommand
	if cmd.UnmarshalVT(command) != nil {
		return false
	}
	switch cmd.Op.(type) {
	case *metapb.SysCommand_SetDriveState, *metapb.SysCommand_PutPgs, *metapb.SysCommand_UpdatePg, *metapb.SysCommand_BucketRowsDone,
		*metapb.SysCommand_DriveStarted, *metapb.SysCommand_NewGroup, *metapb.SysCommand_PutRanges, *metapb.SysCommand_NodeStarted,
		*metapb.SysCommand_NodesDown, *metapb.SysCommand_ExcludeNodes, *metapb.SysCommand_SetReplicas, *metapb.SysCommand_ReplicaLost,
		*metapb.SysCommand_ClosePgs, *metapb.SysCommand_RemovePgs, *metapb.SysCommand_OutdoEpochs, *metapb.SysCommand_SetHardware,
		*metapb.SysCommand_Relinked, *metapb.SysCommand_RaiseFormat, *metapb.SysCommand_AdoptPgs:
		return true
	case *metapb.SysCommand_ChangeIdentities:
		return !slices.ContainsFunc(cmd.GetChangeIdentities().GetChanges(), func(c *metapb.IdentityChange) bool {
			return c.Change != metapb.IdentityChange_KEEP && !isWorkerRow(c.Key)
		})
	}
	return false
}

// isWorkerRow lists the identity rows in which the store keeps its own state. A new row therefore counts as a setting.
func isWorkerRow(key string) bool {
	prefixes := []string{
		sysstate.AlarmsKey, "apply/lease", "comparisons/", "history/", "homes/", "import/", "ldapfailures/", "mirror/local", "mirror/mover",
		"mirror/shared", "mirror/state", "restore/", "signins/", "t/", "usage/", "usagebatch/",
	}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
