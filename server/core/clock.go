package core

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/raft/multiraft"
	"cairn/server/keys/escrow"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
)

// clockKeeper is the worker that saves the store's time, so that the next start knows from which point on the time must
// be proven again (multiraft.Host.Time). Without that record, a start could only trust the dates of rows, which
// follow clocks that may be ahead. So each drive has a copy. If the last minutes are lost, everything expires later,
// never earlier.
type clockKeeper struct {
	groups *multiraft.Host
	file   progressFile
	kept   multiraft.KeptClock
	drives func() []*drive.Drive
	copied map[*drive.Drive]bool // have what is in the file
}

const (
	clockEvery    = 30 * time.Second
	clockSaved    = 10 * time.Minute // how far the time in the file is behind, at most
	clockBytesMax = 64 << 10
	clockCopyName = "clock.copy" // on each drive; storage/drive knows it
)

// clockFile returns the file in which a node saves the store's time.
func (c *Core) clockFile() progressFile {
	return c.progressFile(clockName, clockBytesMax)
}

// keptClock reads the file that clockKeeper wrote. A file that cannot be read counts as missing.
func keptClock(file progressFile) (kept multiraft.KeptClock) {
	if b, err := file.Load(); err != nil || json.Unmarshal(b, &kept) != nil {
		return multiraft.KeptClock{}
	}
	return kept
}

// lastClock returns what the previous process knew about the time. It reads the drives only if the data directory has
// no record.
func (c *Core) lastClock(slots []controller.Slot) multiraft.KeptClock {
	if kept := keptClock(c.clockFile()); kept.SureMS != 0 {
		return kept
	}
	var dirs []string
	for _, s := range slots {
		dirs = append(dirs, s.Path)
	}
	kept := clockOfDrives(vfsx.WithTimeouts(c.env.FS, dirs), dirs)
	if kept.SureMS != 0 {
		c.env.Logger.Warn("store's time restored from the drives: objects may expire later", "missing", clockName)
	}
	return kept
}

// clockOfDrives combines the copies in these directories.
func clockOfDrives(fs vfsx.FS, dirs []string) (kept multiraft.KeptClock) {
	for _, dir := range dirs {
		kept = kept.With(keptClock(progressFile{fs, filepath.Join(dir, clockCopyName), clockBytesMax}))
	}
	return kept
}

// Name implements worker.Worker.
func (*clockKeeper) Name() string { return "clock" }

// Step implements worker.Worker.
func (k *clockKeeper) Step(context.Context) (int64, bool, error) {
	now := k.groups.KeptClock()
	var err error
	if passed := now.SureMS - k.kept.SureMS; passed < 0 || passed >= clockSaved.Milliseconds() || !slices.Equal(now.Late, k.kept.Late) {
		k.copied, err = nil, k.save(now)
	}
	k.copyToDrives(now)
	return 0, false, err
}

// copyToDrives writes the copies that are due. A drive that fails is reported elsewhere, and tried again next time.
func (k *clockKeeper) copyToDrives(now multiraft.KeptClock) {
	if now.SureMS == 0 {
		return
	}
	copied := map[*drive.Drive]bool{}
	for _, d := range k.drives() {
		copied[d] = k.copied[d] || d.Failed() == nil && !d.Resting() && escrow.UpdateDriveFile(d, clockCopyName, clockBytesMax, func([]byte) ([]byte, error) { return json.Marshal(now) }) == nil
	}
	k.copied = copied
}

func (k *clockKeeper) save(now multiraft.KeptClock) error {
	if now.SureMS == 0 {
		return nil // nothing that is open knows a time
	}
	b, err := json.Marshal(now)
	if err == nil {
		err = k.file.Save(b)
	}
	if err == nil {
		k.kept = now
	}
	return err
}
