package memfs

import "syscall"

// BreakSector makes all reads of the page at off fail with EIO, until the whole page is written or punched, or cure is
// called. The fault belongs to the file, not to its name, and clones inherit it. cure does not affect clones.
func (m *Mem) BreakSector(name string, off int64) (cure func(), err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookupLocked("break", name)
	if err != nil {
		return nil, err
	}
	if n.isDir || off < 0 || off >= n.size {
		return nil, pathError("break", name, syscall.EINVAL)
	}
	if n.broken == nil {
		n.broken = map[int64]struct{}{}
	}
	n.broken[off/PageBytes] = struct{}{}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(n.broken, off/PageBytes)
	}, nil
}

// ZeroSector replaces the page at off with zeros, both on the disk and in its cache.
func (m *Mem) ZeroSector(name string, off int64) error {
	return m.rot(name, off, func(p *page) { clear(p[:]) })
}

// isBroken reports whether a read touches a page of BreakSector.
func (n *node) isBroken(off int64, bytes int) bool {
	for i := range n.broken {
		if from := max(off, i*PageBytes); from < min(off+int64(bytes), (i+1)*PageBytes, n.size) {
			return true
		}
	}
	return false
}
