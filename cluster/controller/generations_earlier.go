package controller

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Releases up to 0.5.0 have no generations. Their stores are in the first one, however often they were recovered. Only
// the drives that they have given up must be told apart: these get generation.Unknown, and wait for an operator. Their
// records are written back unchanged, because a store can return to 0.5.0.

const (
	stampName = "recovery.json" // on a drive: the number of the last earlierRecovery that it has followed
	// againName is a file with which an operator has chosen a node's metadata over that of a recovery. The node then serves
	// nothing until it is recovered itself.
	againName = "recover.again"
)

// earlierRecovery is the member "recovery" of drives.json.
type earlierRecovery struct {
	Number  int64        `json:"number"`
	Drives  []string     `json:"drives"`            // that took part, or have rejoined since
	Yielded topology.Era `json:"yielded,omitempty"` // in which this node has last rejoined

	Survivors   json.RawMessage `json:"survivors,omitempty"`
	Unrecovered json.RawMessage `json:"unrecovered,omitempty"`
	Cutoffs     json.RawMessage `json:"cutoffs,omitempty"`
	Followed    json.RawMessage `json:"followed,omitempty"`
}

// lostNodes is the member "lost_nodes" of drives.json.
type lostNodes struct {
	Bans        []topology.ReplicaID `json:"bans,omitempty"`         // see lostIn
	SuspendedIn topology.Era         `json:"suspended_in,omitempty"` // in which this node was given up
}

// earlierRecoveries is all that a node has of them. It is never changed, only replaced.
type earlierRecoveries struct {
	last     *earlierRecovery // may be nil
	lost     lostNodes
	restored uint64 // the era of the last restore
}

func findEarlierRecoveries(slots []SlotState, reg *registry, marker *restoreMarker) *earlierRecoveries {
	e := &earlierRecoveries{restored: marker.Era}
	for _, f := range slots {
		e.restored = max(e.restored, f.Identity.Era)
	}
	if marker.Generation.Number != 0 {
		e.restored = 0
	}
	if reg != nil {
		e.last, e.lost = reg.Recovery, reg.LostNodes
	}
	return e
}

func (e *earlierRecoveries) yielded() topology.Era {
	if e.last == nil {
		return 0
	}
	return e.last.Yielded
}

// hasGivenUp reports whether a drive without a generation has missed a recovery or restore. Error: DriveFailed.
func (e *earlierRecoveries) hasGivenUp(cfg *Config, fsys vfsx.FS, dir string, ident drive.Identity) (bool, error) {
	switch {
	case ident.Starts == 0:
		return false, nil
	case ident.Era < e.restored, e.lost.SuspendedIn > e.yielded():
		return true, nil
	case e.last == nil, slices.Contains(e.last.Drives, ident.DriveID.String()):
		return false, nil
	case cfg.isPair() && ident.Format >= int(topology.Format5): // drives.json may be old, so the bans on the drives decide
		return false, nil
	}
	var stamp struct{ Number int64 }
	found, err := readJSON(fsys, filepath.Join(dir, stampName), &stamp)
	if errs.Is(err, errs.Corrupt) || err == nil && found && stamp.Number == 0 { // it has followed some recovery
		return false, nil
	}
	return err == nil && stamp.Number < e.last.Number, errs.Wrap(errs.DriveFailed, "open", dir, err)
}

// lostIn returns the node and the era that an entry among the bans of the system group names, or zero values.
func lostIn(ban topology.ReplicaID) (node topology.NodeID, era topology.Era) {
	var nonce uint64
	if strings.HasPrefix(string(ban), "node/") {
		_, _ = fmt.Sscanf(string(ban), "node/%d/%x/%s", &era, &nonce, &node)
	}
	return node, era
}

// recordedEra returns the era of a topology. Before format 3, only its bans show that.
func recordedEra(t *topology.Topology) topology.Era {
	era := topology.EraOf(t.Version)
	for _, ban := range t.Groups[topology.SystemGroup].Out {
		_, lost := lostIn(ban)
		era = max(era, lost)
	}
	return era
}

// IsMarkedForRecovery reports whether the operator has chosen the metadata of this node with againName.
func (g *generations) IsMarkedForRecovery() bool { return g.again.Load() }
