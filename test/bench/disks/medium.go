//go:build linux

package main

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const blockBytes = 256 << 10

// blockPool is memory that was touched before the measurements. In a virtual machine, the first access to a page can
// take longer than a hard disk needs to write it, and uses the cores that the stores need.
type blockPool chan []byte

func newBlockPool(bytes int) (blockPool, error) {
	memory, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // this is only advice
	for i := 0; i < bytes; i += os.Getpagesize() {
		memory[i] = 1
	}
	pool := make(blockPool, bytes/blockBytes)
	for ; len(memory) >= blockBytes; memory = memory[blockBytes:] {
		pool <- memory[:blockBytes]
	}
	return pool, nil
}

func (p blockPool) get() []byte {
	select {
	case block := <-p:
		return block
	default:
		return make([]byte, blockBytes)
	}
}

// medium is the contents of a disk: the image of its empty file system, and the blocks that were used since.
type medium struct {
	image *os.File
	pool  blockPool

	mu     sync.Mutex
	blocks [diskBytes / blockBytes][]byte
}

// transfer reads or writes p at offset. The range must be within the disk.
func (m *medium) transfer(p []byte, offset int64, write bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(p) > 0 {
		block, within := &m.blocks[offset/blockBytes], offset%blockBytes
		n := min(int64(len(p)), blockBytes-within)
		if *block == nil {
			if *block = m.pool.get(); !write || n < blockBytes {
				if _, err := m.image.ReadAt(*block, offset-within); err != nil {
					return err
				}
			}
		}
		if write {
			copy((*block)[within:], p[:n])
		} else {
			copy(p[:n], (*block)[within:])
		}
		p, offset = p[n:], offset+n
	}
	return nil
}
