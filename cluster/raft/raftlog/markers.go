package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// The names of two empty files tell Pebble a store's manifest and format. Without them, it would create a new store, and
// delete the tables. Copies and clean-ups often skip empty files, but both names follow from the other files.
const (
	manifestMarker = "marker.manifest."
	formatMarker   = "marker.format-version."
)

// missingMarkers returns the names of the markers that a store lacks. names are its files. Errors: Corrupt (it has
// tables, but no manifest that a marker could name), or that of fs.
func missingMarkers(fs vfs.FS, dir string, names []string) (missing []string, err error) {
	lacks := func(marker string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, marker) })
	}
	if !lacks(manifestMarker) && !lacks(formatMarker) {
		return nil, nil
	}
	manifest, err := newestManifest(fs, dir, names)
	if manifest == "" {
		if err == nil && slices.ContainsFunc(names, isTable) {
			err = errs.New(errs.Corrupt, "", "", "a file marker.* is missing, and the newest manifest is incomplete")
		}
		return nil, err
	}
	// Pebble continues with higher numbers, so these never outrank a marker that it creates at the same time.
	for _, m := range [][2]string{{manifestMarker, manifest}, {formatMarker, formatVersion.String()}} {
		if lacks(m[0]) {
			missing = append(missing, m[0]+"000001."+m[1])
		}
	}
	return missing, nil
}

// newestManifest returns "" unless the manifest with the highest number is complete. Pebble begins a manifest with two
// records, and syncs them and the files that they name before it moves the marker.
func newestManifest(fs vfs.FS, dir string, names []string) (string, error) {
	var newest uint64
	for _, name := range names {
		number := strings.TrimPrefix(name, "MANIFEST-")
		if rest, isMirror := strings.CutPrefix(name, "temporary."); isMirror {
			number = strings.TrimSuffix(rest, ".dbtmp")
		}
		if n, err := strconv.ParseUint(number, 10, 64); err == nil {
			newest = max(newest, n)
		}
	}
	name := fmt.Sprintf("MANIFEST-%06d", newest)
	b, err := readFile(RepairedView{fs}, fs.PathJoin(dir, name))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	records := record.NewReader(bytes.NewReader(b), 0)
	for range 2 {
		r, err := records.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err != nil {
			return "", nil
		}
	}
	return name, nil
}

// repairMarkers durably creates the markers that a store lacks. For its errors, see missingMarkers.
func repairMarkers(fs vfs.FS, dir string, log *slog.Logger) error {
	var missing []string
	for range 2 { // a listing can miss a marker that is just being replaced
		names, err := fs.List(dir)
		if err == nil {
			missing, err = missingMarkers(fs, dir, names)
		}
		if len(missing) == 0 {
			return err
		}
	}
	for _, name := range missing {
		path := fs.PathJoin(dir, name)
		f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close(), vfsx.SyncDir(fs, dir)); err != nil {
			return err
		}
		log.Warn("recreated missing metadata marker", "file", path)
	}
	return nil
}

// List implements vfs.FS. It includes the markers that OpenEngine would create.
func (v RepairedView) List(dir string) ([]string, error) {
	names, err := v.FS.List(dir)
	if err != nil {
		return nil, err
	}
	missing, _ := missingMarkers(v.FS, dir, names) // Pebble then reports that there is no store
	return append(names, missing...), nil
}
