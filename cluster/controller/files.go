package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/controller/generation"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/upgrade"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

const (
	lockName     = drive.ProcessLockName
	pidName      = "cairn.pid"
	registryName = "drives.json"
	intentName   = "bootstrap.json"

	// fileFormat is the newest format (topology.Format) of a JSON file that this release can read. drives.json contains the
	// format that this node writes, so that a release that would misinterpret the data does not start with it.
	fileFormat = int(topology.FormatNewest)
)

// driveRecord contains the information about a drive that is available without the metadata plane.
type driveRecord struct {
	ID     storage.DriveID     `json:"-"`
	IDText string              `json:"id"` // 32 hex digits
	Zone   topology.Zone       `json:"zone"`
	Path   string              `json:"path"` // as recorded: see Config.slotName
	Label  topology.Label      `json:"label,omitempty"`
	State  topology.DriveState `json:"state"`
	Starts uint64              `json:"starts"`          // the highest start counter seen
	Mount  bool                `json:"mount,omitempty"` // the directory was a mount point
	// MountedAt is the directory at which the file system of the drive's directory was mounted. It is "/" if no disk needs
	// to be mounted for it, and empty if it is not known.
	MountedAt string `json:"mounted_at,omitempty"`
	MountRoot string `json:"mount_root,omitempty"` // vfsx.Mount.Root
	Apart     bool   `json:"apart,omitempty"`      // it was on another file system than the data directory
	Retired   bool   `json:"retired,omitempty"`    // it was removed on request
	// Unrecorded is true if the drive was opened but the system group may not know it. Only its start counter is used.
	Unrecorded bool `json:"unrecorded,omitempty"`
	// RejoinedMS is the topology.Drive.RolledBackMS that the drive's last rejoin has caused, or one of the constants below.
	RejoinedMS int64 `json:"rejoined_ms,omitempty"`
	// Witnessed is the drive's last checkpoint at a time when the other witnesses of this node rested.
	Witnessed multiraft.Checkpoint `json:"witnessed,omitzero"`
}

// Values of RejoinedMS until recordRejoin has run.
const (
	rejoinUnrecorded = -1
	imageUnrecorded  = -2 // the drive really was rolled back, so status reports that
)

// groupRecord contains the drives of a group's voters.
type groupRecord struct {
	ID     topology.GroupID `json:"id"`
	Voters []string         `json:"voters"` // drive IDs
}

// registry is the content of drives.json.
type registry struct {
	Format  int           `json:"format"` // topology.Format that may be written here, now or soon
	StoreID string        `json:"store_id"`
	Drives  []driveRecord `json:"drives"`
	Groups  []groupRecord `json:"groups"`
	// Tried is the newest format of the releases that ran here, and TriedS the time for which they ran, until the format
	// is final. A release that does not support these fields drops them, and the time then starts again.
	Tried  int   `json:"tried,omitempty"`
	TriedS int64 `json:"tried_s,omitempty"` // seconds, in steps of Config.trialSaveInterval
	// Heard is the latest generation that this node knows.
	Heard generation.ID `json:"heard,omitzero"`

	Recovery  *upgrade.Recovery `json:"recovery,omitempty"`
	LostNodes upgrade.LostNodes `json:"lost_nodes,omitzero"`
}

// find returns the record of a drive, or nil.
func (r *registry) find(id storage.DriveID) *driveRecord {
	for i := range r.Drives {
		if r.Drives[i].ID == id {
			return &r.Drives[i]
		}
	}
	return nil
}

// witnessedOf returns driveRecord.Witnessed. The registry may be nil.
func (r *registry) witnessedOf(id storage.DriveID) multiraft.Checkpoint {
	if r == nil || r.find(id) == nil {
		return multiraft.Checkpoint{}
	}
	return r.find(id).Witnessed
}

// has reports whether the system group has recorded a drive as one of this node.
func (r *registry) has(id storage.DriveID) bool {
	d := r.find(id)
	return d != nil && !d.Unrecorded
}

// intentDrive and intentReplica contain the IDs that bootstrap has generated.
type intentDrive struct {
	ID    string         `json:"id"`
	Path  string         `json:"path"`
	Zone  topology.Zone  `json:"zone"`
	Label topology.Label `json:"label,omitempty"`
	Disks topology.Disks `json:"disks,omitempty"`
}

type intentReplica struct {
	Group topology.GroupID   `json:"group"`
	ID    topology.ReplicaID `json:"id"`
	Drive string             `json:"drive"`
}

// bootstrapIntent is the content of bootstrap.json.
type bootstrapIntent struct {
	Format    int             `json:"format"` // the initial format of the store (topology.Format)
	StoreID   string          `json:"store_id"`
	Node      topology.NodeID `json:"node,omitempty"`
	CreatedMS int64           `json:"created_ms"`
	Drives    []intentDrive   `json:"drives"`
	Replicas  []intentReplica `json:"replicas"`
	Formatted bool            `json:"formatted"` // all drives are formatted; from now on, an empty one has lost data

	AutoDrives  int `json:"auto_drives,omitempty"`  // topology.Level.Drives of the first level; 0 if the store has none
	ClassDrives int `json:"class_drives,omitempty"` // see topology.Protection
}

// protection returns the first levels of the store.
func (in *bootstrapIntent) protection() topology.Protection {
	if in.AutoDrives == 0 {
		return topology.Protection{}
	}
	return topology.Protection{Store: topology.Level{Mode: topology.LevelAuto, Drives: in.AutoDrives}, ClassDrives: in.ClassDrives}
}

// readJSON reads a file, or its mirror, into v and reports whether it exists. It returns Corrupt if both are damaged,
// and NotImplemented if a newer release wrote it.
func readJSON(fsys vfsx.FS, path string, v any) (bool, error) {
	data, err := mirrored.Read(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return errs.Is(err, errs.Corrupt), err
	}
	var head struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return true, errs.Wrap(errs.Corrupt, "read", path, err)
	}
	if head.Format > fileFormat {
		return true, errs.Newf(errs.NotImplemented, "read", path, "the file has format %d, this version supports up to %d: run the newer version", head.Format, fileFormat)
	}
	if err := json.Unmarshal(data, v); err != nil {
		return true, errs.Wrap(errs.Corrupt, "read", path, err)
	}
	return true, nil
}

// writeJSON replaces a file and its mirror durably. After a crash there is either the old or the new file.
func writeJSON(fsys vfsx.FS, path string, v any) error { return mirrored.Write(fsys, path, v) }

// removeFile removes a file and its mirror durably. It is not an error if the file does not exist.
func removeFile(fsys vfsx.FS, path string) error { return mirrored.Remove(fsys, path) }

func readRegistry(fsys vfsx.FS, dir string) (*registry, error) {
	r := &registry{}
	ok, err := readJSON(fsys, filepath.Join(dir, registryName), r)
	if err != nil || !ok {
		return nil, err
	}
	for i := range r.Drives {
		d := &r.Drives[i]
		if d.ID, err = storage.ParseDriveID(d.IDText); err != nil {
			return nil, errs.Wrap(errs.Corrupt, "read", filepath.Join(dir, registryName), err)
		}
	}
	return r, nil
}

func writeRegistry(fsys vfsx.FS, dir string, r registry) error {
	r.Format = max(r.Format, int(topology.FormatOldest)) // no older release may start where this one has written
	return writeJSON(fsys, filepath.Join(dir, registryName), &r)
}

func readIntent(fsys vfsx.FS, dir string) (*bootstrapIntent, error) {
	in := &bootstrapIntent{}
	ok, err := readJSON(fsys, filepath.Join(dir, intentName), in)
	if err != nil || !ok {
		return nil, err
	}
	return in, nil
}

// probe checks whether files can be created in dir. An interrupted drive.Format may leave a file with the same name, so
// a crash in this function leaves nothing unexpected.
func probe(fsys vfsx.FS, dir string) error {
	name := filepath.Join(dir, "drive.json.tmp")
	f, err := fsys.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), fsys.Remove(name))
}

// isPermission reports whether an error is caused by missing permissions or a read-only file system.
func isPermission(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}

// lockDir locks a directory for this process and writes the process ID to a file next to the lock. It returns Busy
// while another process, or another part of this one, holds the lock.
func lockDir(fsys vfsx.FS, dir string) (io.Closer, error) {
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if err != nil {
		if vfsx.IsLockHeld(err) {
			return nil, errs.Newf(errs.Busy, "start", dir, "%s uses it: stop that one first, or choose another directory", lockOwner(fsys, dir))
		}
		if errors.Is(err, syscall.EROFS) {
			return nil, &errs.Error{Kind: errs.AccessDenied, Op: "start", Subject: dir, Detail: "its file system is read-only", Err: err}
		}
		if isPermission(err) {
			return nil, errs.Newf(errs.AccessDenied, "start", dir, "no permission to write in it: check owner and mode, and the user that cairn runs as (%v)", err)
		}
		return nil, errs.Wrap(errs.DriveFailed, "lock", dir, err)
	}
	// For information only: the file is not synced, and a failure to write it is ignored.
	if f, err := fsys.Create(filepath.Join(dir, pidName), vfs.WriteCategoryUnspecified); err == nil {
		fmt.Fprintln(f, os.Getpid())
		f.Close()
	}
	return lock, nil
}

func lockOwner(fsys vfsx.FS, dir string) string {
	f, err := fsys.Open(filepath.Join(dir, pidName))
	if err == nil {
		defer f.Close()
		data, _ := io.ReadAll(io.LimitReader(f, 32))
		if pid, err := strconv.Atoi(strings.TrimSpace(string(data))); err == nil {
			return fmt.Sprintf("another cairn process (pid %d)", pid)
		}
	}
	return "another cairn process"
}
