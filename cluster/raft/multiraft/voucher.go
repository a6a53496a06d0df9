package multiraft

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
)

// At a start, drive B of a pair cannot know whether drive A has continued without it (pair.go). Usually, the log of A
// tells. So that A can tell even if its stores do not open, it keeps a small file beside them: a voucher for B. It says
// that A has committed nothing without B, and names the start of B.
//
//  1. A drive writes its voucher while both replicas of each of its groups are current.
//  2. It durably removes the voucher before it can commit without B: before a stand-in responds to it, before it changes
//     voters, and whenever it is opened, which precedes every recovery.
//  3. A voucher counts only in the very next start of B. So none is left over from before a run of a release that does
//     not remove it, and an image from an earlier start of B has none. Only the log of A reveals one from B's last start.
//
// The voucher is on the drive that would have the later changes, so it cannot be older than these. If it is missing or
// damaged, the pair waits for an operator.

const (
	voucherName     = "voucher.json"
	voucherBytesMax = 4096
)

// voucherFile is the state of a drive's own voucher.
type voucherFile struct {
	changing lock                  // held during I/O
	names    atomic.Pointer[Start] // nil: the file does not exist
	writing  atomic.Bool           // renewVoucher runs
}

// LoadVoucher reads the voucher of a drive of a pair. A start calls it before it opens the drive, and before
// ContinueAlone. It changes nothing, so it also works on a drive that is read-only.
func (h *Host) LoadVoucher(id storage.DriveID, fs vfsx.FS, dir string) {
	var peer Start
	if b, err := vfsx.ReadAtMost(fs, fs.PathJoin(dir, voucherName), voucherBytesMax); err == nil && json.Unmarshal(b, &peer) == nil {
		h.pairs.vouchers.Store(id, peer)
	}
}

// IsVouchedFor reports whether an open drive is known to have had all changes of the other one at the start.
func (h *Host) IsVouchedFor(id storage.DriveID) bool {
	ds := h.drive(id)
	return ds != nil && ds.isVouchedFor()
}

func (ds *driveStore) isVouchedFor() (found bool) {
	ds.h.pairs.vouchers.Range(func(_, v any) bool {
		s := v.(Start)
		found = s.Log == ds.starts.self.Log && s.Count+1 == ds.starts.self.Count && ds.contradicts(s) == ""
		return !found
	})
	return found && ds.trusted()
}

// peerInStep returns the start of the other drive if no group on this one can commit without it. The caller holds
// pairs.mu.
func (ds *driveStore) peerInStep() (peer Start, ok bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, r := range ds.mu.replicas {
		p := &r.g.pair
		at := slices.Index(p.current, r)
		if at < 0 || len(p.current) != 2 || p.changing > 0 || p.standIn.Load() != nil {
			return peer, false
		}
		other := p.current[1-at]
		if other.isCut.Load() || (ok && other.ds.starts.self != peer) {
			return peer, false
		}
		peer, ok = other.ds.starts.self, true
	}
	return peer, ok && len(ds.mu.lost)+len(ds.mu.held) == 0
}

// renewVoucher writes the drive's voucher in the background, if that is due. The caller holds pairs.mu.
func (ds *driveStore) renewVoucher() {
	v := &ds.voucher
	if !ds.d.Pair || ds.h.cfg.Remote != nil {
		return
	}
	peer, ok := ds.peerInStep()
	if have := v.names.Load(); !ok || (have != nil && *have == peer) || !ds.users.Enter() {
		return
	}
	if v.writing.Swap(true) {
		ds.users.Leave()
		return
	}
	go func() { // it may hang with the drive
		defer ds.users.Leave()
		defer v.writing.Store(false)
		v.changing.Lock()
		defer v.changing.Unlock()
		ds.h.pairs.mu.Lock()
		peer, ok := ds.peerInStep() // a change from now on waits for the lock, and then finds the file
		ds.h.pairs.mu.Unlock()
		if b, err := json.Marshal(peer); ok && err == nil {
			v.names.Store(&Start{}) // the file may exist even after an error
			if writeVoucher(ds.d.FS, ds.d.Dir, b) == nil {
				v.names.Store(&peer)
			}
		}
	}()
}

// withdrawVoucher returns when the drive has no voucher. The caller has already changed the pairState, so that none is
// written again. After an error, the drive has failed.
func (ds *driveStore) withdrawVoucher() error {
	if !ds.d.Pair {
		return nil
	}
	ds.h.pairs.vouchers.Delete(ds.d.ID)
	v := &ds.voucher
	err := ds.call(func() error {
		v.changing.Lock()
		defer v.changing.Unlock()
		if v.names.Load() == nil {
			return nil
		}
		err := removeVoucher(ds.d.FS, ds.d.Dir)
		if err == nil {
			v.names.Store(nil)
		}
		return err
	})
	if err != nil {
		ds.fail(err)
	}
	return err
}

// writeVoucher needs no temporary file, because a part of a voucher is none.
func writeVoucher(fs vfs.FS, dir string, content []byte) error {
	f, err := fs.Create(fs.PathJoin(dir, voucherName), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), syncDir(fs, dir))
}

// removeVoucher needs no sync if the file is gone already: opening the stores has synced the directory.
func removeVoucher(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, voucherName)
	if _, err := fs.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := fs.Remove(path); err != nil {
		return err
	}
	return syncDir(fs, dir)
}
