package controller

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/placement"
)

// usageCache contains the usage of the drives, as far as this node knows it. The node checks its own drives, and
// receives the usage of the others from the node that leads the system group. All nodes report to that node in their
// sessions.
type usageCache struct {
	current atomic.Pointer[placement.Spaces] // replaced, never changed

	mu   sync.Mutex
	seen uint64 // SessionResponse.spaces of the last response with drives
	log  spaceLog
}

// Spaces returns the usage of the drives, as far as this node knows it, or nil before any is known. The returned map is
// never changed. Small changes are ignored.
func (cv *clusterView) Spaces() *placement.Spaces { return cv.spaces.current.Load() }

// update stores the changed values.
func (k *usageCache) update(news placement.Spaces) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := placement.Spaces{}
	if shown := k.current.Load(); shown != nil {
		old = *shown
	}
	maps.DeleteFunc(news, func(id storage.DriveID, s placement.Space) bool { return s.Like(old[id]) })
	if len(news) == 0 {
		return
	}
	next := maps.Clone(old)
	maps.Copy(next, news)
	k.current.Store(&next)
}

func spaceRow(id storage.DriveID, s placement.Space) *nodepb.DriveSpace {
	return &nodepb.DriveSpace{Id: id[:], Total: uint64(s.Total), Free: uint64(s.Free), Headroom: uint64(s.Headroom), Disk: s.Disk, TakesUs: latenciesToWire(s.Takes), Slow: s.Slow, Resting: s.Resting}
}

func spacesOf(rows []*nodepb.DriveSpace) placement.Spaces {
	out := make(placement.Spaces, len(rows))
	for _, r := range rows {
		if len(r.GetId()) == len(storage.DriveID{}) {
			out[storage.DriveID(r.Id)] = placement.Space{Total: int64(r.Total), Free: int64(r.Free), Headroom: int64(r.Headroom), Disk: r.Disk, Resting: r.Resting, Speed: speedFromWire(r)}
		}
	}
	return out
}

// spacesMax is the maximum number of drives in one response. The others follow in the next session.
const spacesMax = 500

// spaceLog contains the values that the system group's leader has received in its term, in the order of their changes.
// Each node is sent only the changes that are new to it, so that the drives of a large store cause little load.
type spaceLog struct {
	term  uint64
	count uint64 // of changes
	rows  map[storage.DriveID]spaceEntry
	order []spaceChange // the latest change of each drive, and some outdated ones
}

type spaceEntry struct {
	placement.Space
	at uint64
}

type spaceChange struct {
	id storage.DriveID
	at uint64
}

// exchangeUsage runs on the leader. It stores the usage of a node's drives, and adds to the response the changes that
// the node has not received yet.
func (cv *clusterView) exchangeUsage(term uint64, req *nodepb.SessionRequest, resp *nodepb.SessionResponse) {
	cv.spaces.mu.Lock()
	defer cv.spaces.mu.Unlock()
	cv.spaces.log.record(term, spacesOf(req.Drives))
	resp.Drives, resp.Spaces = cv.spaces.log.changesSince(req.Spaces)
}

func (l *spaceLog) record(term uint64, spaces placement.Spaces) {
	if l.term != term || l.rows == nil {
		*l = spaceLog{term: term, rows: map[storage.DriveID]spaceEntry{}}
	}
	for id, s := range spaces {
		if old, ok := l.rows[id]; ok && s.Like(old.Space) {
			continue
		}
		l.count++
		l.rows[id] = spaceEntry{s, l.count}
		l.order = append(l.order, spaceChange{id, l.count})
	}
	if len(l.order) > 2*len(l.rows)+spacesMax {
		l.order = slices.DeleteFunc(l.order, func(c spaceChange) bool { return l.rows[c.id].at != c.at })
	}
}

// changesSince returns the changes since the last response to a node, and the number that the node will send with its
// next request. A number is valid for one term, which is its upper half.
func (l *spaceLog) changesSince(seen uint64) (rows []*nodepb.DriveSpace, upTo uint64) {
	from := seen & (1<<32 - 1)
	if seen>>32 != l.term&(1<<32-1) {
		from = 0
	}
	at, _ := slices.BinarySearchFunc(l.order, from+1, func(c spaceChange, at uint64) int { return int(int64(c.at - at)) })
	for _, c := range l.order[at:] {
		if len(rows) == spacesMax {
			break
		}
		if r := l.rows[c.id]; r.at == c.at {
			rows, from = append(rows, spaceRow(c.id, r.Space)), c.at
		}
	}
	return rows, l.term<<32 | from
}

// sameTerm reports whether two numbers of changesSince come from the same leader.
func sameTerm(a, b uint64) bool { return a>>32 == b>>32 }

// isSlowDrive reports whether a drive, here or elsewhere, is known to be slow.
func (cv *clusterView) isSlowDrive(id storage.DriveID) bool {
	spaces := cv.Spaces()
	return spaces != nil && (*spaces)[id].Slow
}
