package sysstate

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// AlarmsKey is the key of the alarms' row. A full store must still be able to raise alarms.
const AlarmsKey = "alarms"

// Growth reports how a command grows the state. Only additions by users that the store does not need grow it, and only
// slightly: new buckets, targets and tokens. All other commands remove data, create space (a drive, a node, a lifecycle
// rule) or keep the store working. It may be called concurrently.
func (m *Machine) Growth(_ pebble.Reader, command []byte) topology.Growth {
	cmd := &metapb.SysCommand{}
	if cmd.UnmarshalVT(command) != nil {
		return topology.GrowthNone // it is rejected
	}
	g, _ := growth(cmd)
	return g
}

// growth is Growth. known is false for a command that is missing in the switch.
func growth(cmd *metapb.SysCommand) (g topology.Growth, known bool) {
	switch op := cmd.Op.(type) {
	case *metapb.SysCommand_ChangeIdentities:
		if slices.ContainsFunc(op.ChangeIdentities.GetChanges(), func(c *metapb.IdentityChange) bool {
			return c.Change == metapb.IdentityChange_PUT && c.IfGeneration == 0 && c.Key != AlarmsKey
		}) {
			return topology.GrowthSmall, true
		}
		return topology.GrowthNone, true // a key can be disabled, however full a drive is
	case *metapb.SysCommand_CreateBucket, *metapb.SysCommand_PutTarget, *metapb.SysCommand_PutToken:
		return topology.GrowthSmall, true
	case *metapb.SysCommand_SetBucketState, *metapb.SysCommand_RemoveBucket, *metapb.SysCommand_SetBucketConfig, *metapb.SysCommand_BucketRowsDone, *metapb.SysCommand_RemoveTarget:
		return topology.GrowthNone, true
	case *metapb.SysCommand_InitStore, *metapb.SysCommand_PutDrive, *metapb.SysCommand_SetDriveState, *metapb.SysCommand_ReplaceDrive, *metapb.SysCommand_ReturnDrive, *metapb.SysCommand_DriveStarted,
		*metapb.SysCommand_PutPgs, *metapb.SysCommand_UpdatePg, *metapb.SysCommand_PutGroup, *metapb.SysCommand_NewGroup, *metapb.SysCommand_PutRanges, *metapb.SysCommand_SetReplicas, *metapb.SysCommand_ReplicaLost,
		*metapb.SysCommand_LeaveDrive, *metapb.SysCommand_RemoveDrive, *metapb.SysCommand_ClosePgs, *metapb.SysCommand_RemovePgs, *metapb.SysCommand_FirstNode, *metapb.SysCommand_ReleaseUnnamed:
		return topology.GrowthNone, true
	case *metapb.SysCommand_AddNode, *metapb.SysCommand_NodeStarted, *metapb.SysCommand_NodesDown, *metapb.SysCommand_ExcludeNodes, *metapb.SysCommand_LeaveNode, *metapb.SysCommand_RemoveNode, *metapb.SysCommand_PutCa, *metapb.SysCommand_RaiseFormat,
		*metapb.SysCommand_RotateCa, *metapb.SysCommand_StepCa, *metapb.SysCommand_PauseMoves, *metapb.SysCommand_OutdoEpochs, *metapb.SysCommand_AdoptPgs, *metapb.SysCommand_Relinked,
		*metapb.SysCommand_SetProtection, *metapb.SysCommand_SetZone, *metapb.SysCommand_SetHardware, *metapb.SysCommand_ReadmitImage:
		return topology.GrowthNone, true
	}
	return topology.GrowthNone, false
}

// IsClientWrite reports whether a command changes buckets, targets, identities or keys for a client. It may be called
// concurrently.
func (m *Machine) IsClientWrite(command []byte) bool {
	cmd := &metapb.SysCommand{}
	if cmd.UnmarshalVT(command) != nil {
		return false
	}
	switch cmd.Op.(type) {
	case *metapb.SysCommand_CreateBucket, *metapb.SysCommand_RemoveBucket, *metapb.SysCommand_SetBucketConfig,
		*metapb.SysCommand_PutTarget, *metapb.SysCommand_RemoveTarget:
		return true
	}
	// Accounts, entities, access keys, policies, passwords and master keys. Workers keep their state in other rows.
	prefixes := []string{"a/", "e/", "k/", "p/", "w/", "kms/k/"}
	return slices.ContainsFunc(cmd.GetChangeIdentities().GetChanges(), func(c *metapb.IdentityChange) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(c.Key, prefix) })
	})
}
