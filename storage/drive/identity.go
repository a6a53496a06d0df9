package drive

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Names of files in the directory of a drive.
const (
	identityName = "drive.json"
	mirrorName   = identityName + mirrored.Suffix
	lockName     = "drive.lock"
	extentsName  = "extents"
	indexName    = "index"
	rebuildName  = "index.rebuild"

	// ProcessLockName is the lock that a server holds in each of its directories.
	ProcessLockName = "cairn.lock"

	// FormatVersion is the newest drive format that this version can read. A drive records the format of its store, so
	// that no version of cairn opens a drive that it would misread.
	FormatVersion = int(topology.FormatNewest)
)

// Identity identifies a drive. It is stored in drive.json, with IDs in hex.
type Identity struct {
	Format  int // a topology.Format; Format replaces 0 with FormatVersion
	StoreID string
	DriveID storage.DriveID
	Node    string
	Zone    string
	Path    string // as configured when the drive was formatted
	Starts  uint64 // start counter (design rule 1); to count a start, write it with WriteIdentity before Open
	Era     uint64 // the topology.Era that began with the last restore of a backup, as far as this drive knows; since format 3

	// DataDir is the data directory of the single-node store that has last opened the drive, and DataDirMount the mount point
	// of its file system. Releases before 0.7.0 drop both.
	DataDir, DataDirMount string
}

type identityJSON struct {
	Format  int    `json:"format"`
	StoreID string `json:"store_id"`
	DriveID string `json:"drive_id"`
	Node    string `json:"node"`
	Zone    string `json:"zone"`
	Path    string `json:"path"`
	Starts  uint64 `json:"starts"`
	Era     uint64 `json:"era,omitempty"`

	DataDir      string `json:"data_dir,omitempty"`
	DataDirMount string `json:"data_dir_mount,omitempty"`

	Checksum string `json:"checksum,omitempty"` // of package mirrored; only read
}

func (id Identity) toJSON() identityJSON {
	return identityJSON{id.Format, id.StoreID, id.DriveID.String(), id.Node, id.Zone, id.Path, id.Starts, id.Era, id.DataDir,
		id.DataDirMount, ""}
}

// State is the state of a directory, as found by Inspect.
type State int

// States of a directory.
const (
	Missing      State = iota // the directory does not exist
	Empty                     // empty, except for lost+found, the remains of an interrupted Format, and files that were put aside
	Formatted                 // a drive
	ForeignFiles              // files that cairn did not create
)

func (s State) String() string {
	return [...]string{"missing", "empty", "formatted", "foreign files"}[s]
}

// Inspect examines a directory without changing it. The identity is valid only if the state is Formatted. Errors:
// DriveFailed (I/O error); Busy (nothing is known about the directory); Corrupt (drive.json exists, but neither it
// nor its mirror is intact).
func Inspect(fs vfsx.FS, dir string) (State, Identity, error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return Missing, Identity{}, nil
	}
	if err != nil {
		return Missing, Identity{}, failed("drive.inspect", dir, err)
	}
	if slices.Contains(names, identityName) || slices.Contains(names, mirrorName) {
		if id, err := ReadIdentity(fs, dir); !errs.Is(err, errs.NotFound) || slices.Contains(names, identityName) {
			return Formatted, id, err
		}
	}
	state := Empty
	for _, name := range names {
		switch name {
		case "lost+found", identityName + ".tmp", mirrorName, mirrorName + ".tmp", probeName, ballastName, ballastTestName, ballastPoolName:
		case lockName, ProcessLockName: // an opening of the previous disk may have created them here (see vfsx.Hold)
		case extentsName, indexName:
			inside, err := fs.List(fs.PathJoin(dir, name))
			if vfsx.IsShortage(err) {
				return Missing, Identity{}, failed("drive.inspect", dir, err)
			}
			if err != nil || len(inside) > 0 {
				state = ForeignFiles
			}
		default:
			if !strings.HasPrefix(name, aside.Prefix) && !isKeyFile(name) {
				state = ForeignFiles
			}
		}
	}
	return state, Identity{}, nil
}

// HasIndex reports whether the drive in dir has ever stored an index. The lock and the directories of a drive that was
// only created do not count.
func HasIndex(fs vfsx.FS, dir string) bool {
	names, _ := fs.List(fs.PathJoin(dir, indexName)) // none after an error
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "MANIFEST") })
}

// isKeyFile reports whether a file belongs to the copies of keys that every drive keeps. If a disk is unmounted while
// cairn writes such a file, the file is created in the mount point directory, which still counts as empty.
func isKeyFile(name string) bool {
	if strings.HasPrefix(name, vfsx.FileKeysName) { // previous versions wrote it to empty directories; the suffix ".RANDOM.tmp" means that it was being replaced
		return true
	}
	name = strings.TrimSuffix(name, ".tmp")
	return name == "objects.keys" || name == "keys.share" || name == "clock.copy"
}

// failed wraps an I/O error of a drive that is not open: as Busy for lack of file descriptors or memory, otherwise as
// DriveFailed. It returns nil for nil.
func failed(op, dir string, err error) error {
	if vfsx.IsShortage(err) {
		return errs.Wrap(errs.Busy, op, dir, err)
	}
	return errs.Wrap(errs.DriveFailed, op, dir, err)
}

// Format creates a drive in a directory that is missing or empty. For any other directory, it returns Conflict. The
// directory becomes a drive only when everything in it is durable.
func Format(fs vfsx.FS, dir string, id Identity) error {
	const op = "drive.format"
	state, _, err := Inspect(fs, dir)
	if err != nil {
		return err
	}
	if state == Formatted {
		return errs.New(errs.Conflict, op, dir, "is a drive already")
	}
	if state == ForeignFiles {
		return errs.New(errs.Conflict, op, dir, "is not empty: move its files away, or give another directory")
	}
	id.Format = cmp.Or(id.Format, FormatVersion)
	if id.DriveID.IsZero() {
		return errs.New(errs.InvalidArgument, op, dir, "no drive id")
	}
	if _, err := fs.StatID(fs.PathJoin(dir, mirrorName)); err == nil { // with the next directories, it would bring back a wiped drive
		if err := mirrored.Remove(fs, fs.PathJoin(dir, identityName)); err != nil {
			return failed(op, dir, err)
		}
	}
	// Make the parent directories durable, too: if a power failure removed one of them, the drive would be lost with it.
	err = vfsx.MakeDir(fs, dir)
	for _, sub := range []string{extentsName, indexName} {
		if err == nil {
			err = fs.MkdirAll(fs.PathJoin(dir, sub), vfsx.PrivateDir)
		}
	}
	if err != nil {
		return failed(op, dir, err)
	}
	return WriteIdentity(fs, dir, id)
}

// WriteIdentity durably replaces drive.json. Do not change it while the drive is open: the Drive would conclude that it
// was removed.
func WriteIdentity(fs vfsx.FS, dir string, id Identity) error {
	return failed("drive.identity", dir, mirrored.Write(fs, fs.PathJoin(dir, identityName), id.toJSON()))
}

// ReadIdentity reads drive.json, or its mirror. Errors: NotFound, whose detail states whether the directory or only the
// file is missing; Corrupt; InvalidArgument if a newer version formatted the drive.
func ReadIdentity(fs vfsx.FS, dir string) (Identity, error) {
	path := fs.PathJoin(dir, identityName)
	file, err := readIdentity(fs, dir, path)
	if err != nil && !errs.Is(err, errs.NotFound) {
		return Identity{}, err
	}
	mirror, mirrorErr := readIdentity(fs, dir, path+mirrored.Suffix)
	if err == nil {
		// A copy of the whole drive would have brought back the mirror too, unless it is from an earlier release.
		if file.hasMirror && mirrorErr == nil && mirror.DriveID == file.DriveID && mirror.Starts > file.Starts {
			return mirror.Identity, nil
		}
		return file.Identity, nil
	}
	if _, statErr := fs.StatID(fs.PathJoin(dir, extentsName)); errors.Is(statErr, os.ErrNotExist) { // the drive was wiped
		return Identity{}, err
	}
	return mirror.Identity, mirrorErr
}

// storedIdentity is the content of one file.
type storedIdentity struct {
	Identity
	hasMirror bool // its writer keeps one
}

func readIdentity(fs vfsx.FS, dir, path string) (storedIdentity, error) {
	const op = "drive.identity"
	b, err := mirrored.Read(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		detail := "not a drive: no " + identityName
		if _, err := fs.Stat(dir); err != nil {
			detail = "the directory is missing"
		}
		return storedIdentity{}, errs.New(errs.NotFound, op, dir, detail)
	}
	if errs.Is(err, errs.Corrupt) {
		return storedIdentity{}, err
	}
	if err != nil {
		return storedIdentity{}, failed(op, dir, err)
	}
	var j identityJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return storedIdentity{}, errs.Wrap(errs.Corrupt, op, dir, err)
	}
	if j.Format > FormatVersion {
		return storedIdentity{}, errs.Newf(errs.InvalidArgument, op, dir,
			"was formatted by a later release (format %d, this one knows %d)", j.Format, FormatVersion)
	}
	id, err := storage.ParseDriveID(j.DriveID)
	if err != nil || id.IsZero() {
		return storedIdentity{}, errs.New(errs.Corrupt, op, dir, identityName+" names no drive id")
	}
	return storedIdentity{Identity{j.Format, j.StoreID, id, j.Node, j.Zone, j.Path, j.Starts, j.Era, j.DataDir, j.DataDirMount},
		j.Checksum != ""}, nil
}

// extentPath returns the path of an extent.
func (d *Drive) extentPath(number uint32) string {
	return d.fs.PathJoin(d.dir, extentsName, extent.Name(number))
}

// RepairIdentity reads drive.json and its mirror from the disk, and rewrites them unless they have what the drive was
// opened with. Its error has advice.
func (d *Drive) RepairIdentity() error {
	defer d.repairing.Lock(struct{}{})()
	path := d.fs.PathJoin(d.dir, identityName)
	err := d.outlast(func() error {
		if _, err := d.fs.StatID(d.fs.PathJoin(d.dir, extentsName)); err != nil { // a drive that is being wiped must end up empty
			return err
		}
		damaged, err := mirrored.Repair(d.fs, path)
		got, readErr := readIdentity(d.fs, d.dir, path)
		if shortage := errors.Join(err, readErr); vfsx.IsShortage(shortage) {
			return shortage
		}
		if got.Identity != d.identity || (damaged && err != nil) {
			damaged, err = true, WriteIdentity(d.fs, d.dir, d.identity)
		}
		if damaged && err == nil {
			d.log.Warn("repaired damaged file", "file", path)
		}
		return err
	})
	if err == nil || vfsx.IsShortage(err) || d.Check() != nil { // a drive that has failed is reported as such
		return nil
	}
	return fmt.Errorf("%s or its spare copy cannot be checked or rewritten (%w). Correct the cause, and verify again", path, err)
}
