package vfsx

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
)

// CheckKeys reads the key files from their disks, except in the directories that skip selects, and writes missing and
// damaged ones again. It returns an error with advice for each file where that fails. It skips drives that hang.
func (e *Encrypted) CheckKeys(skip func(dir string) bool) (damaged []error) {
	found := make(chan error, len(e.dirs))
	_, _ = e.onEach(func(k *fileKeys) error {
		if skip(k.dir.Path) {
			return nil
		}
		if err := k.check(); err != nil && !IsTransient(err) && k.held() { // a drive that is gone is reported as such
			found <- fmt.Errorf("%s is damaged, and the server cannot write it again (%w). Keep the server running, because it has the keys in memory. Correct the cause or move the file away, and verify again", k.path(), err)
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
	if errors.Is(err, os.ErrNotExist) || err == nil && sha256.Sum256(data) != k.seen.sum {
		err = k.readLocked()
	}
	if err == nil && (!k.seen.There() || k.state == outdated) {
		err = k.writeLocked(k.ring, k.dir.Path)
	}
	return err
}
