package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"cairn/storage/base/errs"
)

// A backup can be written to a place that already has one. The old backup stays complete until the new one is: the
// files of each backup have unique names, the new manifest replaces the old one atomically, and only then are the old
// files removed.
//
// Two simultaneous backups do not harm each other: a backup fails if it finds a different manifest at its end than at
// its start. Files without a manifest are left over from an interrupted backup. They are removed once they are older
// than any backup takes.

// abandonedAfter is the age at which an incomplete backup counts as interrupted.
const abandonedAfter = 12 * time.Hour

// beganLayout is the layout of the time at the start of each file name. Random text follows, so that no two backups
// share a name.
const beganLayout = "20060102T150405Z"

// older describes the existing backup of a place before a new one is written there.
type older struct {
	to       Location
	manifest []byte // nil: there is no backup
	store    string // of that backup
	files    []string
}

// findOlderBackups rejects a place that contains anything but backups, and removes the files of an interrupted one.
func findOlderBackups(ctx context.Context, to Location, now time.Time) (*older, error) {
	names, err := to.List(ctx)
	if err != nil {
		return nil, err
	}
	o := &older{to: to}
	for _, name := range names {
		switch {
		case name == ManifestName:
			if err := o.read(ctx); err != nil {
				return nil, err
			}
		case !isOurs(name) && name != "lost+found":
			return nil, errs.Newf(errs.Conflict, "backup", to.String(), "it contains other files (%s): choose an empty directory or prefix, or one with an older backup of this store", name)
		}
	}
	for _, name := range names {
		if name == ManifestName || !isOurs(name) || slices.Contains(o.files, name) {
			continue
		}
		began, err := time.Parse(beganLayout, name[:min(len(name), len(beganLayout))])
		if err == nil && now.Sub(began) < abandonedAfter {
			continue // it may still be in progress
		}
		if err := to.Remove(ctx, name); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// isOurs reports whether a file belongs to a backup, complete or not.
func isOurs(name string) bool {
	return isPiece(strings.TrimSuffix(name, ".tmp")) || strings.HasPrefix(name, probePrefix) || strings.HasPrefix(name, ManifestName)
}

func isPiece(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, zstdSuffix), rowsSuffix) && !strings.ContainsAny(name, `/\`)
}

func (o *older) read(ctx context.Context) (err error) {
	if o.manifest, err = o.to.Get(ctx, ManifestName, manifestBytesMax); err != nil {
		return err
	}
	m, err := parseManifest(o.manifest)
	if errs.Is(err, errs.Corrupt) {
		return errs.Newf(errs.Conflict, "backup", o.to.String(), "%s there is damaged, or is not from cairn (%v): remove it, or choose another directory or prefix", ManifestName, err)
	}
	if err != nil {
		return err
	}
	o.store = m.Store
	for _, g := range m.Groups {
		for _, p := range g.Pieces {
			o.files = append(o.files, p.Name)
		}
	}
	return nil
}

// sameStore returns an error if the existing backup belongs to another store.
func (o *older) sameStore(store string) error {
	if o.manifest == nil || o.store == store {
		return nil
	}
	return errs.Newf(errs.Conflict, "backup", o.to.String(), "the backup there is of another store (%s): choose another directory or prefix", o.store)
}

// unchanged returns an error if another backup was completed there in the meantime.
func (o *older) unchanged(ctx context.Context) error {
	now, err := o.to.Get(ctx, ManifestName, manifestBytesMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !bytes.Equal(now, o.manifest) {
		return errs.New(errs.Conflict, "backup", o.to.String(), "another backup was written there at the same time, and is complete: run one at a time")
	}
	return nil
}

// remove removes files of a backup that is no longer needed, even if the command was cancelled.
func remove(ctx context.Context, from Location, files []string) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for _, name := range files {
		if rerr := from.Remove(ctx, name); err == nil && !errors.Is(rerr, fs.ErrNotExist) {
			err = rerr
		}
	}
	return err
}
