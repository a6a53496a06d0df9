package memfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// CrashClone returns a file system in a state that a power failure at this moment could leave. m itself is not
// affected. All synced data is in the clone. Of the unsynced data, it contains an arbitrary part that depends on seed:
// each block of 4 KiB is new, old or a mix of old and new 512-byte sectors, the length of each file is new, old or in
// between, and any subset of a directory's changes has happened. On average, one of five seeds loses all unsynced data,
// and one keeps all of it. The same seed with the same history returns the same clone. The clone has no faults, no
// locks and no open files.
func (m *Mem) CrashClone(seed uint64) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := cloner{
		rng:   rand.New(rand.NewPCG(seed, 0x6361_6972_6e)),
		nodes: map[*node]*node{},
		to:    &Mem{locked: map[string]bool{}, capacity: m.capacity, quota: m.quota, lastInode: m.lastInode},
	}
	c.percent = 25 * c.rng.IntN(5)
	c.to.root = c.clone(m.root)
	c.to.root.links = 1
	return c.to
}

type cloner struct {
	rng     *rand.Rand
	percent int // probability in percent that a piece of unsynced data is kept
	nodes   map[*node]*node
	to      *Mem
}

func (c *cloner) keep() bool { return c.rng.IntN(100) < c.percent }

// clone copies n once, even if it has several names.
func (c *cloner) clone(n *node) *node {
	if o := c.nodes[n]; o != nil {
		return o
	}
	o := &node{inode: n.inode, isDir: n.isDir, modTime: n.modTime}
	c.nodes[n] = o
	if n.isDir {
		c.dir(n, o)
	} else {
		c.file(n, o)
	}
	return o
}

func (c *cloner) dir(n, o *node) {
	children := maps.Clone(n.syncedChildren)
	for _, op := range n.unsynced {
		if !c.keep() {
			continue
		}
		delete(children, op.remove)
		if op.add != "" {
			children[op.add] = op.node
		}
	}
	o.children = make(map[string]*node, len(children))
	for _, name := range slices.Sorted(maps.Keys(children)) {
		child := c.clone(children[name])
		child.links++
		o.children[name] = child
	}
	o.syncedChildren = maps.Clone(o.children)
}

func (c *cloner) file(n, o *node) {
	o.dirty, o.broken = map[int]struct{}{}, maps.Clone(n.broken)
	o.size = n.syncedSize
	if grown := n.size - n.syncedSize; grown > 0 && c.percent > 0 {
		switch {
		case c.percent == 100 || c.rng.IntN(3) == 0:
			o.size = n.size
		case c.rng.IntN(2) == 0:
			o.size += c.rng.Int64N(grown)
		}
	}
	o.syncedSize = o.size
	o.pages = make([]*page, (o.size+PageBytes-1)/PageBytes)
	for i := range o.pages {
		o.pages[i] = c.page(n, i)
		if o.pages[i] != nil {
			c.to.takeLocked(o, PageBytes)
		}
	}
	if in := o.size % PageBytes; in != 0 {
		if last := &o.pages[len(o.pages)-1]; *last != nil {
			cut := **last
			clear(cut[in:])
			*last = &cut
		}
	}
	o.synced = slices.Clone(o.pages)
}

// page returns page i as the disk may contain it. A page that is shared with n is immutable.
func (c *cloner) page(n *node, i int) *page {
	var was, now *page
	if i < len(n.synced) {
		was = n.synced[i]
	}
	if i < len(n.pages) {
		now = n.pages[i]
	}
	if was == now || !c.keep() {
		return was
	}
	if now == nil {
		return nil
	}
	p := *now
	if c.percent < 100 && c.rng.IntN(8) == 0 {
		for sector := 0; sector < PageBytes; sector += 512 {
			if c.rng.IntN(2) == 0 {
				continue
			}
			clear(p[sector : sector+512])
			if was != nil {
				copy(p[sector:sector+512], was[sector:])
			}
		}
	}
	return &p
}

// KillClone returns a file system in the state that the end of the process at this moment would leave. m itself is not
// affected. The clone contains all written data, whether synced or not. A later CrashClone of it can still lose the
// unsynced data. The clone has no faults, no locks and no open files.
func (m *Mem) KillClone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	k := killer{nodes: map[*node]*node{}, to: &Mem{locked: map[string]bool{}, capacity: m.capacity, quota: m.quota, lastInode: m.lastInode}}
	k.to.root = k.clone(m.root)
	return k.to
}

type killer struct {
	nodes map[*node]*node
	to    *Mem
}

// clone copies n once, including the information about which data is synced.
func (k *killer) clone(n *node) *node {
	if o := k.nodes[n]; o != nil {
		return o
	}
	o := &node{inode: n.inode, isDir: n.isDir, links: n.links, modTime: n.modTime, size: n.size, syncedSize: n.syncedSize, allocated: n.allocated}
	k.nodes[n] = o
	if n.isDir {
		o.children, o.syncedChildren = k.children(n.children), k.children(n.syncedChildren)
		for _, op := range n.unsynced {
			if op.node != nil {
				op.node = k.clone(op.node)
			}
			o.unsynced = append(o.unsynced, op)
		}
		return o
	}
	o.pages, o.synced, o.dirty = slices.Clone(n.pages), slices.Clone(n.synced), maps.Clone(n.dirty)
	o.broken = maps.Clone(n.broken)
	for i, p := range o.pages {
		if p != nil && (i >= len(o.synced) || o.synced[i] != p) {
			c := *p // copied, because m may still write to it
			o.pages[i] = &c
		}
	}
	if o.links > 0 {
		k.to.used += o.allocated
	}
	return o
}

func (k *killer) children(of map[string]*node) map[string]*node {
	c := make(map[string]*node, len(of))
	for name, n := range of {
		c[name] = k.clone(n)
	}
	return c
}
