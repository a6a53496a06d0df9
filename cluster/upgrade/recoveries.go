package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Releases up to 0.5.0 have no generations. Their stores are in the first one, however often they were recovered. Only
// the drives and nodes that they have given up must be told apart: these get generation.Unknown, and wait for an operator.
// Such a drive can return years after the conversion, so the records stay in drives.json.

// StampName is a file on a drive with the number of the last Recovery that it has followed.
const StampName = "recovery.json"

// Recovery is the member "recovery" of drives.json.
type Recovery struct {
	Number  int64        `json:"number"`
	Drives  []string     `json:"drives"`            // that took part, or have rejoined since
	Yielded topology.Era `json:"yielded,omitempty"` // in which this node has last rejoined

	Unrecovered []topology.GroupID `json:"unrecovered,omitempty"` // see Check
}

// LostNodes is the member "lost_nodes" of drives.json.
type LostNodes struct {
	Bans        []topology.ReplicaID `json:"bans,omitempty"`         // see LostIn
	SuspendedIn topology.Era         `json:"suspended_in,omitempty"` // in which this node was given up
}

// Recoveries is all that a node has of the recoveries and restores of those releases. It is never changed, only replaced.
type Recoveries struct {
	Last     *Recovery // may be nil
	Lost     LostNodes
	Restored uint64 // the era of the last restore
}

// Yielded returns the era in which this node has last rejoined, or 0.
func (r *Recoveries) Yielded() topology.Era {
	if r.Last == nil {
		return 0
	}
	return r.Last.Yielded
}

// HasGivenUp reports whether a drive without a generation has missed a recovery or restore. pair is set for a single-node
// store with up to two drives. Error: DriveFailed.
func (r *Recoveries) HasGivenUp(fsys vfsx.FS, dir string, ident drive.Identity, pair bool) (bool, error) {
	switch {
	case ident.Starts == 0:
		return false, nil
	case ident.Era < r.Restored, r.Lost.SuspendedIn > r.Yielded():
		return true, nil
	case r.Last == nil, slices.Contains(r.Last.Drives, ident.DriveID.String()):
		return false, nil
	case pair && ident.Format >= int(topology.Format5): // drives.json may be old, so the bans on the drives decide
		return false, nil
	}
	data, err := mirrored.Read(fsys, filepath.Join(dir, StampName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return r.Last.Number > 0, nil
	case err != nil && !errs.Is(err, errs.Corrupt):
		return false, errs.Wrap(errs.DriveFailed, "open", dir, err)
	}
	var stamp struct{ Number int64 }
	readable := err == nil && json.Unmarshal(data, &stamp) == nil && stamp.Number != 0 // otherwise, it has followed some recovery
	return readable && stamp.Number < r.Last.Number, nil
}

// LostIn returns the node and the era that an entry among the bans of the system group names, or zero values.
func LostIn(ban topology.ReplicaID) (node topology.NodeID, era topology.Era) {
	var nonce uint64
	if strings.HasPrefix(string(ban), "node/") {
		_, _ = fmt.Sscanf(string(ban), "node/%d/%x/%s", &era, &nonce, &node)
	}
	return node, era
}

// RecordedEra returns the era of a topology. If the store was recovered before format 3, only its bans show that.
func RecordedEra(t *topology.Topology) topology.Era {
	era := topology.EraOf(t.Version)
	for _, ban := range t.Groups[topology.SystemGroup].Out {
		_, lost := LostIn(ban)
		era = max(era, lost)
	}
	return era
}
