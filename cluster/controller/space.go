package controller

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/cluster"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/placement"
)

// knownSpaces contains the usage of the drives, as far as this node knows it. The node checks its own drives, and
// receives the usage of the others from the node that leads the system group. All nodes report to that node in their
// sessions.
type knownSpaces struct {
	shown atomic.Pointer[placement.Spaces] // replaced, never changed

	mu   sync.Mutex
	seen uint64 // SessionResponse.spaces of the last response with drives
	log  spaceLog
}

// Spaces returns the usage of the drives, as far as this node knows it, or nil before any is known. The returned map is
// never changed. Small changes are ignored.
func (c *Controller) Spaces() *placement.Spaces { return c.spaces.shown.Load() }

// lookAtSpace reads the usage of the drive in a slot. It must be called in the slot's loop, because it accesses the
// file system.
func (c *Controller) lookAtSpace(s *slot, d *drive.Drive) {
	free, reserve, err := d.Space()
	if err != nil {
		return // a write will report the error
	}
	if usage, err := c.cfg.FS.GetDiskUsage(s.Path); err == nil {
		space, t := placement.Space{Total: int64(usage.TotalBytes), Free: max(0, free-reserve), Speed: s.speedOf(d.ID())}, c.Topology()
		if t.Format >= cluster.Format4 {
			c.mu.Lock()
			space.Disk = s.disk
			c.mu.Unlock()
		}
		c.spaces.note(placement.Spaces{d.ID(): space.WithHeadroom(t, t.Drives[d.ID()].Label)})
	}
}

// note stores the changed values.
func (k *knownSpaces) note(news placement.Spaces) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := placement.Spaces{}
	if shown := k.shown.Load(); shown != nil {
		old = *shown
	}
	maps.DeleteFunc(news, func(id storage.DriveID, s placement.Space) bool { return s.Like(old[id]) })
	if len(news) == 0 {
		return
	}
	next := maps.Clone(old)
	maps.Copy(next, news)
	k.shown.Store(&next)
}

// tellSpaces adds the usage of the local drives to a session request.
func (c *Controller) tellSpaces(req *nodepb.SessionRequest) *nodepb.SessionRequest {
	if shown := c.Spaces(); shown != nil {
		for id := range *c.stores.Load() {
			if s, ok := (*shown)[id]; ok {
				req.Drives = append(req.Drives, spaceRow(id, s))
			}
		}
	}
	c.spaces.mu.Lock()
	req.Spaces = c.spaces.seen
	c.spaces.mu.Unlock()
	return req
}

// hearSpaces stores the usage of other nodes' drives from the leader's response.
func (c *Controller) hearSpaces(resp *nodepb.SessionResponse) {
	if len(resp.Drives) == 0 {
		return
	}
	news := spacesOf(resp.Drives)
	for id := range *c.stores.Load() {
		delete(news, id) // this node has more recent values for its own drives
	}
	c.spaces.note(news)
	c.spaces.mu.Lock()
	c.spaces.seen = resp.Spaces
	c.spaces.mu.Unlock()
}

func spaceRow(id storage.DriveID, s placement.Space) *nodepb.DriveSpace {
	return &nodepb.DriveSpace{Id: id[:], Total: uint64(s.Total), Free: uint64(s.Free), Headroom: uint64(s.Headroom), Disk: s.Disk, TakesUs: takesRow(s.Takes), Slow: s.Slow}
}

func spacesOf(rows []*nodepb.DriveSpace) placement.Spaces {
	out := make(placement.Spaces, len(rows))
	for _, r := range rows {
		if len(r.GetId()) == len(storage.DriveID{}) {
			out[storage.DriveID(r.Id)] = placement.Space{Total: int64(r.Total), Free: int64(r.Free), Headroom: int64(r.Headroom), Disk: r.Disk, Speed: speedFrom(r)}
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
	rows  map[storage.DriveID]heardOfSpace
	order []spaceChange // the latest change of each drive, and some outdated ones
}

type heardOfSpace struct {
	placement.Space
	at uint64
}

type spaceChange struct {
	id storage.DriveID
	at uint64
}

// answerSpaces runs on the leader. It stores the usage of a node's drives, and adds to the response the changes that
// the node has not received yet.
func (c *Controller) answerSpaces(term uint64, req *nodepb.SessionRequest, resp *nodepb.SessionResponse) {
	c.spaces.mu.Lock()
	defer c.spaces.mu.Unlock()
	c.spaces.log.hear(term, spacesOf(req.Drives))
	resp.Drives, resp.Spaces = c.spaces.log.after(req.Spaces)
}

func (l *spaceLog) hear(term uint64, spaces placement.Spaces) {
	if l.term != term || l.rows == nil {
		*l = spaceLog{term: term, rows: map[storage.DriveID]heardOfSpace{}}
	}
	for id, s := range spaces {
		if old, ok := l.rows[id]; ok && s.Like(old.Space) {
			continue
		}
		l.count++
		l.rows[id] = heardOfSpace{s, l.count}
		l.order = append(l.order, spaceChange{id, l.count})
	}
	if len(l.order) > 2*len(l.rows)+spacesMax {
		l.order = slices.DeleteFunc(l.order, func(c spaceChange) bool { return l.rows[c.id].at != c.at })
	}
}

// after returns the changes since the last response to a node, and the number that the node will send with its next
// request. A number is valid for one term, which is its upper half.
func (l *spaceLog) after(seen uint64) (rows []*nodepb.DriveSpace, upTo uint64) {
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

// withRoom returns the drives for planning new placement groups of a class. Drives that are full or nearly full are
// omitted, unless the class would be less safe without them, or would have to leave its medium.
func (c *Controller) withRoom(protection cluster.Protection, class storage.StorageClass, small bool, drives []cluster.Drive) []cluster.Drive {
	spaces := c.Spaces()
	if spaces == nil {
		return drives
	}
	roomy := slices.DeleteFunc(slices.Clone(drives), func(d cluster.Drive) bool { return (*spaces)[d.ID].NearlyFull() })
	if len(roomy) < len(drives) {
		all, err := placement.PlanFor(protection, class, drives, small)
		some, err2 := placement.PlanFor(protection, class, roomy, small)
		if err != nil || err2 != nil || !some.CanExtend(all) {
			return drives
		}
	}
	return roomy
}
