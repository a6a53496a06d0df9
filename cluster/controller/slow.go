package controller

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/plan"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/placement"
	"cairn/storage/pulse"
)

const (
	probesKept  = 4           // probes of a drive that it is judged by
	largeEvery  = 4           // probes: one of so many is large, if the drive gets that much
	quickFor    = time.Minute // a slow drive is taken for quick again after it was so long without a break
	comparedMax = 100         // drives that a drive is compared with: a random sample of this size is as good as all
)

// pace is how quick the drive in a slot is. The drive is probed while it is used, or slow: an idle store does nothing.
type pace struct {
	mu    sync.Mutex
	drive storage.DriveID // that all this is about
	times [placement.Timed]struct {
		latest [probesKept]time.Duration
		n      int
	}
	began   time.Time // of the probe under way; zero: there is none
	large   time.Time // when the latest large one began
	bytes   int64     // appended to the drive by then
	speed   placement.Speed
	slowAt  time.Time // since when it is slow
	quickAt time.Time // since when a slow drive is quick; zero: it is not
}

// noteLocked takes over a time. Of the latest ones the second best counts, so that a moment's load does not; none does
// before there are enough.
func (p *pace) noteLocked(what int, took time.Duration) {
	if took <= 0 {
		return // there was nothing to read, or no time passed
	}
	t := &p.times[what]
	t.latest[t.n%probesKept] = took
	t.n++
	if t.n >= probesKept {
		sorted := t.latest
		slices.Sort(sorted[:])
		p.speed.Takes[what] = sorted[1]
	}
}

// takesRow and speedFrom convert a speed to and from the form in which nodes exchange it.
func takesRow(takes [placement.Timed]time.Duration) (us []uint64) {
	for _, t := range takes {
		us = append(us, uint64(t.Microseconds()))
	}
	return us
}

func speedFrom(r *nodepb.DriveSpace) (s placement.Speed) {
	for i, us := range r.TakesUs[:min(len(r.TakesUs), placement.Timed)] {
		s.Takes[i] = time.Duration(us) * time.Microsecond
	}
	s.Slow = r.Slow
	return s
}

// speedOf is how quick the drive in a slot is, as far as known.
func (s *slot) speedOf(id storage.DriveID) placement.Speed {
	s.pace.mu.Lock()
	defer s.pace.mu.Unlock()
	if s.pace.drive != id {
		return placement.Speed{}
	}
	return s.pace.speed
}

// speedLoop has the drives here probed, and compares them with those of all nodes.
func (c *Controller) speedLoop(ctx context.Context) {
	ticker := pulse.NewTicker(c.cfg.ProbeEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, s := range c.slots {
			c.mu.Lock()
			d := s.drv
			c.mu.Unlock()
			if d != nil && d.Failed() == nil {
				c.probe(ctx, s, d)
			}
		}
	}
}

// probe judges a drive by the probes that there are, and begins the next one.
func (c *Controller) probe(ctx context.Context, s *slot, d *drive.Drive) {
	used, bytes := d.Used(), d.AppendedBytes()
	p := &s.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drive != d.ID() {
		p.drive, p.times, p.began, p.large, p.bytes = d.ID(), pace{}.times, time.Time{}, time.Time{}, 0
		p.speed, p.quickAt = placement.Speed{}, time.Time{}
	}
	if !p.began.IsZero() { // it takes long, which says enough
		p.noteLocked(placement.SmallRead, time.Since(p.began))
		p.noteLocked(placement.SmallWrite, time.Since(p.began))
	}
	c.judgeLocked(s, p)
	if !p.began.IsZero() || !used && !p.speed.Slow {
		return
	}
	began := time.Now()
	large := time.Since(p.large) >= largeEvery*c.cfg.ProbeEvery && (p.speed.Slow || bytes-p.bytes >= drive.LargeProbe)
	if p.began = began; large {
		p.large, p.bytes = began, bytes
	}
	c.loops.Go(func() {
		read, write, err := d.Probe(ctx, large)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.drive != d.ID() || !p.began.Equal(began) {
			return
		}
		p.began = time.Time{}
		switch {
		case err != nil:
		case large:
			p.noteLocked(placement.LargeRead, read)
			p.noteLocked(placement.LargeWrite, write)
		default:
			p.noteLocked(placement.SmallRead, read)
			p.noteLocked(placement.SmallWrite, write)
		}
	})
}

// judgeLocked decides whether a drive is slow.
func (c *Controller) judgeLocked(s *slot, p *pace) {
	behind := p.speed.SlowerThan(c.peersOf(p.drive), p.speed.Slow)
	switch {
	case behind && !p.speed.Slow && c.maySlow(p.drive):
		p.speed.Slow, p.slowAt, p.quickAt = true, c.cfg.Now(), time.Time{}
		c.log.Warn("a drive is much slower than its peers: it is used last", "drive", p.drive.Short(), "path", s.Path, "takes", p.speed.Takes)
	case behind:
		p.quickAt = time.Time{}
	case p.speed.Slow && p.quickAt.IsZero():
		p.quickAt = time.Now()
	case p.speed.Slow && time.Since(p.quickAt) >= quickFor:
		p.speed.Slow = false
		c.log.Info("a drive is as quick as its peers again", "drive", p.drive.Short(), "path", s.Path, "takes", p.speed.Takes)
	}
}

// peersOf is how quick the drives are that are meant to be as quick as this one: those with its label.
func (c *Controller) peersOf(id storage.DriveID) (peers []placement.Speed) {
	spaces, t := c.Spaces(), c.Topology()
	if spaces == nil {
		return nil
	}
	for o, s := range *spaces {
		if d := t.Drives[o]; o != id && d.State == cluster.DriveActive && d.Label == t.Drives[id].Label {
			peers = append(peers, s.Speed)
		}
		if len(peers) == comparedMax {
			break
		}
	}
	return peers
}

// maySlow reports whether one more drive of this one's zone may be called slow: a quarter of them, or one.
func (c *Controller) maySlow(id storage.DriveID) bool {
	t, slow, all := c.Topology(), 0, 0
	for o, s := range *c.Spaces() {
		if t.Drives[o].Zone == t.Drives[id].Zone && t.Drives[o].State == cluster.DriveActive {
			all++
			if s.Slow && o != id {
				slow++
			}
		}
	}
	return slow < max(1, all/4)
}

// slowText returns since when a drive is slow, how slow, and what to do. "": it is not slow, or as quick as its peers
// again and only counts as slow until that lasts.
func (c *Controller) slowText(s *slot, id storage.DriveID) (since time.Time, text string) {
	s.pace.mu.Lock()
	speed, since, quick := s.pace.speed, s.pace.slowAt, !s.pace.quickAt.IsZero()
	known := s.pace.drive == id
	s.pace.mu.Unlock()
	if !known || !speed.Slow || quick {
		return time.Time{}, ""
	}
	peers := c.peersOf(id)
	var takes []string
	for what, name := range [placement.Timed]string{"a small read", "a small write", "reading 512 KiB", "writing 512 KiB"} {
		var only placement.Speed
		only.Takes[what] = speed.Takes[what]
		if usual, ok := placement.Usual(peers, what); ok && only.SlowerThan(peers, true) { // a speed that is usual elsewhere is no reason
			takes = append(takes, fmt.Sprintf("%s takes %.1f ms (others %.1f)", name, speed.Takes[what].Seconds()*1000, usual.Seconds()*1000))
		}
	}
	if len(takes) == 0 { // its peers are slower by now
		return time.Time{}, ""
	}
	return since, fmt.Sprintf("slow: %s. It keeps its data and is avoided until it is fast again. If it stays slow, check its cable and its health (smartctl -a). To replace it, first move its data to other drives: 'cairn drive retire %s'", strings.Join(takes, ", "), cluster.Argument(string(c.cfg.Node)+":"+s.Path))
}

// slowDrive reports whether a drive, here or elsewhere, is known to be slow.
func (c *Controller) slowDrive(id storage.DriveID) bool {
	spaces := c.Spaces()
	return spaces != nil && (*spaces)[id].Slow
}

// handOverRest is how long a group is left alone after a try to hand it over.
const handOverRest = 20 * time.Second

// leaveSlowDrive hands a group that is led from a slow drive to a voter on another one: each commit waits for the
// leader's drive, and for no other that is slow.
func (c *Controller) leaveSlowDrive(ctx context.Context, st multiraft.GroupStatus) {
	t := c.Topology()
	var voters []cluster.Replica
	from := storage.DriveID{}
	for _, r := range t.Groups[st.Group].Replicas {
		if r.ID == st.Leader {
			from = r.Drive
		} else if c.mayLead(t, r) {
			voters = append(voters, r)
		}
	}
	if _, moving := c.groups.moving[st.Group]; moving {
		return
	}
	if !c.slowDrive(from) || len(voters) == 0 || time.Since(c.groups.handed[st.Group]) < handOverRest {
		return
	}
	slices.SortFunc(voters, func(a, b cluster.Replica) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	c.groups.handed[st.Group] = time.Now()
	to := voters[int(st.Group)%len(voters)]
	if err := c.cfg.Groups.TransferLeader(ctx, st.Group, to.ID); err != nil {
		c.log.Info("a group is still led from a slow drive", "group", st.Group, "err", err)
	}
}

// steadyFor is how often LeadersRest a node has to be there without a break before groups are handed to it.
const steadyFor = 6

// mayLead reports whether a group may be handed to a replica: not on a drive that is slow or leaves, nor to a node that
// comes and goes.
func (c *Controller) mayLead(t *cluster.Topology, r cluster.Replica) bool {
	d := t.Drives[r.Drive]
	return r.Voter && !r.Lost && d.State == cluster.DriveActive && !plan.Leaves(t, d.ID) && !c.slowDrive(d.ID) && c.steady(d.Node)
}

func (c *Controller) steady(id cluster.NodeID) bool {
	if c.cfg.Cluster == nil || id == c.cfg.Node {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	back, ok := c.mu.backs[id]
	return !ok || time.Since(back) >= steadyFor*c.cfg.Cluster.LeadersRest
}
