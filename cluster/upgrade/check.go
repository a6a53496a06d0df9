package upgrade

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"cairn/storage/base/errs"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Check returns InvalidArgument if the store of a data directory cannot be converted safely. It writes nothing. It accepts
// a directory whose drives.json is missing or damaged, because a start needs no such file.
//
// Only 0.5.0 lets the nodes that its recovery has given up bring back a range that the recovery could not continue. After a
// conversion, they would wait for an operator, who could only give up either that range or all writes since the recovery.
func Check(fsys vfsx.FS, dataDir string) error {
	var registry struct {
		Format   topology.Format `json:"format"`
		Recovery Recovery        `json:"recovery"`
	}
	data, err := mirrored.Read(fsys, filepath.Join(dataDir, "drives.json"))
	readable := err == nil && json.Unmarshal(data, &registry) == nil
	if !readable || registry.Format >= topology.Format6 || len(registry.Recovery.Unrecovered) == 0 {
		return nil
	}
	return errs.New(errs.InvalidArgument, "upgrade", dataDir, "the last 'cairn recover' has left metadata without a copy, "+
		"so this release cannot convert the store safely. Nothing has changed. Start the store with cairn 0.5.0, and bring back the "+
		"nodes or drives that have this metadata. When all of it is available, upgrade to 0.6.0, and run 'cairn cluster finalize'")
}

// CheckStopped returns InvalidArgument if the files of a stopped store name a format that must be converted. Only a server
// and a recovery do that, because no rollback follows, and other commands promise to leave a store as it is.
func CheckStopped(named topology.Format) error {
	if named >= topology.FormatOldest {
		return nil
	}
	return errs.Newf(errs.InvalidArgument, "open", "", "the store has format %d, which only a server converts. "+
		"Start the server once, or run this command with cairn %s", named, ReleaseOf(named))
}

// ReleaseOf returns the name of the release that has introduced a format.
func ReleaseOf(f topology.Format) string {
	switch {
	case f < topology.Format8:
		return fmt.Sprintf("0.%d.0", f)
	case f == topology.Format8:
		return "at commit 363dac9b" // it calls itself 0.8.0, like the release with format 9
	}
	return fmt.Sprintf("0.%d.0", f-1)
}

// CopiesName is a file that 0.3.0 has left in the data directory of a store with two drives. The conversion removes it.
const CopiesName = "copies.json"
