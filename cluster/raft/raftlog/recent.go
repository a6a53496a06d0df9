package raftlog

import (
	"container/list"
	"sync"

	"github.com/hashicorp/raft"
)

// logBytes is approximately what an entry in memory needs in addition to its data.
const logBytes = 128

// recents limits what all views of a store keep in memory. The view that has stored nothing for the longest time is
// emptied first, because raft reads what was stored recently, to send it and to apply it.
type recents struct {
	max   int
	mu    sync.Mutex // taken while a view's lock is held, never the other way round
	bytes int
	order list.List // of *View, the one that stored last is first
}

// noteLocked records how much a view keeps in memory. The caller holds the view's lock.
func (c *recents) noteLocked(v *View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += v.mu.bytes - v.mu.counted
	v.mu.counted = v.mu.bytes
	switch {
	case v.mu.bytes == 0 && v.mu.place != nil:
		c.order.Remove(v.mu.place)
		v.mu.place = nil
	case v.mu.bytes == 0:
	case v.mu.place == nil:
		v.mu.place = c.order.PushFront(v)
	default:
		c.order.MoveToFront(v.mu.place)
	}
}

// trim empties views until the rest is within the limit. The caller holds no view's lock.
func (c *recents) trim() {
	for {
		c.mu.Lock()
		e := c.order.Back()
		over := c.bytes > c.max && e != nil && e != c.order.Front()
		var v *View
		if over {
			v = e.Value.(*View)
		}
		c.mu.Unlock()
		if !over {
			return
		}
		v.forget()
	}
}

// forget drops what the view keeps in memory. All of it can be read from the store.
func (v *View) forget() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.ring, v.mu.low, v.mu.bytes = nil, 0, 0
	v.s.recent.noteLocked(v)
}

// recentLocked returns an entry if it is in memory, and otherwise nil.
func (v *View) recentLocked(index uint64) *raft.Log {
	if v.mu.ring == nil {
		return nil
	}
	if l := v.mu.ring[index%ringEntries]; l != nil && l.Index == index {
		return l
	}
	return nil
}

func (v *View) cacheLocked(l *raft.Log) {
	if v.mu.ring == nil {
		v.mu.ring = make([]*raft.Log, ringEntries)
	}
	slot := &v.mu.ring[l.Index%ringEntries]
	if *slot != nil {
		v.mu.bytes -= logBytes + len((*slot).Data)
	}
	*slot = l
	v.mu.bytes += logBytes + len(l.Data)
	if l.Index >= v.mu.low+ringEntries || v.mu.low == 0 || l.Index < v.mu.low {
		v.mu.low = max(1, l.Index-min(l.Index, ringEntries-1))
	}
	for ; v.mu.bytes > min(ringBytesMax, v.s.recent.max) && v.mu.low < l.Index; v.mu.low++ {
		if s := &v.mu.ring[v.mu.low%ringEntries]; *s != nil && (*s).Index != l.Index {
			v.mu.bytes -= logBytes + len((*s).Data)
			*s = nil
		}
	}
}

func (v *View) uncacheLocked(min, max uint64) {
	for i, c := range v.mu.ring {
		if c != nil && c.Index >= min && c.Index <= max {
			v.mu.bytes -= logBytes + len(c.Data)
			v.mu.ring[i] = nil
		}
	}
	if v.mu.bytes == 0 {
		v.mu.ring = nil
	}
}
