package vfsx

import (
	"crypto/cipher"
	"errors"
	"sync/atomic"
)

// Names encrypts the object keys in the frames of a drive's extents. It is valid from the opening of the drive until it
// is closed. It is safe for concurrent use.
type Names struct {
	keys *fileKeys
	hide func() bool
	key  atomic.Pointer[fileKey] // key of this drive, even if another drive replaces it
}

// Hide encrypts a name in place, with a key stream that belongs to its chunk. It reports whether it did so, because
// names are not encrypted everywhere.
func (n *Names) Hide(chunk [16]byte, name []byte) (bool, error) {
	if !n.hide() {
		return false, nil
	}
	key, err := n.find(true)
	if err != nil {
		return false, err
	}
	key.name(chunk, name)
	return true, nil
}

// Show decrypts a name that was encrypted by Hide.
func (n *Names) Show(chunk [16]byte, name []byte) error {
	key, err := n.find(false)
	if err == nil {
		key.name(chunk, name)
	}
	return err
}

// find returns the key that encrypts names. If generate is true, a drive without such a key gets one.
func (n *Names) find(generate bool) (*fileKey, error) {
	if key := n.key.Load(); key != nil {
		return key, nil
	}
	key, err := n.keys.naming(generate)
	if err == nil {
		n.key.Store(key)
	}
	return key, err
}

// naming returns the key that encrypts names, after ensuring that it is durable on the drive.
func (k *fileKeys) naming(generate bool) (*fileKey, error) {
	if generate {
		if _, err := k.current(k.fs.PathJoin(k.dir.Path, extentsFolder)); err != nil {
			return nil, err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ring.names == nil {
		return nil, errors.New("the key of the drive's names is missing")
	}
	return k.ring.names, nil
}

// name encrypts or decrypts a name. A chunk has the same owner for its entire life, so a key stream is never used for
// two names.
func (k *fileKey) name(chunk [16]byte, name []byte) {
	var iv [cipherBlock]byte
	k.block.Encrypt(iv[:], chunk[:])
	cipher.NewCTR(k.block, iv[:]).XORKeyStream(name, name)
}
