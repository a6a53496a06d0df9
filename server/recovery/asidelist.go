package recovery

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/server/recovery/checker"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
)

// AsideInterval is how soon status shows what was set aside, or deleted by hand.
const AsideInterval = 10 * time.Second

// Aside is the worker that lists what this node has set aside, so that status never waits for a drive. It
// also frees these directories on request.
type Aside struct {
	checker.Node
	FS       vfsx.FS // below the encryption
	DataDir  string
	Voters   int // as configured
	Status   func(context.Context) status.Status
	Replicas func(context.Context) ([]verify.Replica, error)

	sizes map[string]int64 // by the path of an entry and the names in it, because a replaced drive has many files

	mu     sync.Mutex
	listed []status.SetAside
}

// Name implements worker.Worker.
func (*Aside) Name() string { return "set aside" }

// Step implements worker.Worker.
func (w *Aside) Step(ctx context.Context) (int64, bool, error) {
	fs, entries, resting := w.entries()
	known := slices.DeleteFunc(w.List(), func(a status.SetAside) bool {
		return !slices.ContainsFunc(resting, func(dir string) bool { return strings.HasPrefix(a.Path, dir+"/") })
	})
	sizes := map[string]int64{}
	for _, e := range entries {
		names, err := fs.List(e.Path)
		slices.Sort(names)
		key := e.Path + "//" + strings.Join(names, "/")
		size, measured := w.sizes[key]
		if !measured {
			size, err = aside.Size(ctx, fs, e.Path)
		}
		if err == nil { // otherwise, the next step measures again
			sizes[key] = size
		}
		known = append(known, status.SetAside{Path: e.Path, Reason: string(e.Reason), Bytes: size})
	}
	w.sizes = sizes
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listed = known
	return 0, false, nil
}

// List returns the result of the latest step.
func (w *Aside) List() []status.SetAside {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.listed)
}

// forget removes an entry that was freed, without waiting for the next step.
func (w *Aside) forget(path string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listed = slices.DeleteFunc(w.listed, func(a status.SetAside) bool { return a.Path == path })
}

// entries returns the entries in the data directory and on the open drives, and a file system that does not wait
// for these if they hang. A directory that contains a configured drive is no entry, whatever its name is.
// It leaves out resting drives, and returns their directories.
func (w *Aside) entries() (_ vfsx.FS, _ []aside.Entry, resting []string) {
	var dirs, inUse []string
	if dir, err := filepath.Abs(w.DataDir); err == nil {
		dirs, inUse = append(dirs, dir), append(inUse, dir)
	}
	for _, d := range w.Controller.DriveStatus() {
		if inUse = append(inUse, d.Path); d.Rest != nil && d.Rest.Resting {
			resting = append(resting, d.Path)
		} else if d.Open {
			dirs = append(dirs, d.Path)
		}
	}
	fs := vfsx.WithTimeouts(w.FS, dirs) // below the encryption, which would open each file for its size
	var all []aside.Entry
	for _, dir := range dirs {
		entries, _ := aside.List(fs, dir) // the controller reports a drive that cannot be read
		all = append(all, entries...)
	}
	return fs, slices.DeleteFunc(all, func(e aside.Entry) bool {
		return slices.ContainsFunc(inUse, func(dir string) bool { return strings.HasPrefix(dir+"/", e.Path+"/") })
	}), resting
}
