package upgrade

import (
	"fmt"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// Pending reports whether t is the topology of a store that has not been converted, or an outdated copy from before that.
// It is false for the empty topology of a node that has not received one.
func Pending(t *topology.Topology) bool { return t.Version != 0 && t.Format < topology.FormatOldest }

// WaitText tells operators why a node with a Pending topology serves nothing.
func WaitText(t *topology.Topology) string {
	return fmt.Sprintf("the store has format %d, and serves nothing until a majority of its nodes has converted it: "+
		"upgrade all nodes together, and start them", t.Format)
}

// Commands returns the commands that convert the store of t, in order, or none if it is not Pending. After an error or a
// crash, the caller begins again with the current topology.
func Commands(t *topology.Topology) []*metapb.SysCommand {
	if !Pending(t) {
		return nil
	}
	const format = uint32(topology.FormatOldest)
	var commands []*metapb.SysCommand
	if PausesMoves(t) { // first, because the rewrite may begin as soon as the format is recorded
		pause := &metapb.SysCommand_PauseMoves{PauseMoves: &metapb.PauseMovesOp{Paused: true}}
		commands = append(commands, &metapb.SysCommand{Version: format, Op: pause})
	}
	raise := &metapb.SysCommand_RaiseFormat{RaiseFormat: &metapb.RaiseFormatOp{Format: format}}
	return append(commands, &metapb.SysCommand{Version: format, Op: raise})
}

// ConvertRow changes the store's row of a backup as Commands would. t is the topology of the backup.
func ConvertRow(store *metapb.SysStore, t *topology.Topology) {
	store.MovesPaused = store.MovesPaused || PausesMoves(t)
	store.StoreFormat = max(store.StoreFormat, uint32(topology.FormatOldest))
}

// PausesMoves reports whether the conversion pauses data movement. Since format 5, colder classes survive as many drives as
// the store. Their rewrite can take twice their space, so the operator must get the chance to keep the old layout.
func PausesMoves(t *topology.Topology) bool {
	return t.Format < topology.Format5 && plan.ClassDrives(t, t.Protection) > 1
}
