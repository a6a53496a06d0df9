package vfsx

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
)

// CheckKeys reads the key files from their disks, except in the directories that skip selects, and writes missing ones
// again. It returns an error with advice for each file that the next start could not use. It skips drives that hang.
func (e *Encrypted) CheckKeys(skip func(dir string) bool) (damaged []error) {
	found := make(chan error, len(e.dirs))
	_, _ = e.onEach(func(k *fileKeys) error {
		if skip(k.dir.Path) {
			return nil
		}
		if err := k.check(); err != nil && k.held() { // a drive that is gone is reported as such
			found <- err
		}
		return nil
	})
	for len(found) > 0 {
		damaged = append(damaged, <-found)
	}
	return damaged
}

func (k *fileKeys) check() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.ring.keys) == 0 || !k.held() {
		return nil
	}
	// refreshLocked trusts a file whose size and time are unchanged, so bit rot shows only in the checksum.
	data, err := readAtMost(k.at(), k.path(), fileKeysBytesMax, Uncached{})
	if err == nil || errors.Is(err, os.ErrNotExist) {
		err = k.refreshLocked()
	}
	if err != nil || k.seen.There() && sha256.Sum256(data) != k.seen.sum {
		return fmt.Errorf("%s is damaged or unreadable, so the next start cannot decrypt the metadata there. Keep the server running, move the file away, and verify again, which writes a new one", k.path())
	}
	if !k.seen.There() || k.state == outdated {
		if err := k.writeLocked(k.ring, k.dir.Path); err != nil {
			return fmt.Errorf("%s lacks keys, and the server cannot write it (%w). Correct that, and verify again before you stop the server", k.path(), err)
		}
	}
	return nil
}
