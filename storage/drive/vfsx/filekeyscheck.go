package vfsx

import (
	"crypto/sha256"
	"fmt"

	"cairn/storage/base/errs"
)

// CheckKeys reads the key files from their disks, except in the directories that skip selects, and rewrites missing,
// damaged and outdated ones. It returns an error with advice for each file where that fails. It skips drives that hang.
// skipped has the directories that it has left out for either reason.
func (e *Encrypted) CheckKeys(skip func(dir string) bool) (damaged []error, skipped []string) {
	found, left := make(chan error, len(e.dirs)), make(chan string, len(e.dirs))
	skipped, _ = e.onEach(func(k *fileKeys) error {
		if skip(k.dir.Path) {
			left <- k.dir.Path
			return nil
		}
		err := k.check()
		if err == nil && k.held() {
			err = k.reseal()
		}
		if err != nil && !errs.Is(err, errs.Timeout) && k.held() { // a drive that hangs or is gone is reported as such
			found <- fmt.Errorf("%s cannot be checked or rewritten (%w). Keep the server running, because it has the keys in memory. Correct the cause, and verify again", k.path(), err)
		} else if err != nil {
			left <- k.dir.Path
		}
		return nil
	})
	for len(found) > 0 {
		damaged = append(damaged, <-found)
	}
	for len(left) > 0 {
		skipped = append(skipped, <-left)
	}
	return damaged, skipped
}

func (k *fileKeys) check() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.ring.keys) == 0 || !k.held() {
		return nil
	}
	// refreshLocked trusts a file whose size and time are unchanged, so bit rot shows only in the checksum.
	data, err := ReadAtMost(k.at(), k.path(), fileKeysBytesMax, Uncached{})
	if IsLoss(err) || (err == nil && sha256.Sum256(data) != k.seen.sum) {
		err = k.readLocked()
	}
	if err == nil && (!k.seen.There() || k.state == outdated) {
		err = k.writeLocked(k.ring, k.dir.Path)
	}
	if err == nil {
		err = k.settleLocked()
	}
	if err == nil {
		err = k.mirrorLocked()
	}
	return err
}
