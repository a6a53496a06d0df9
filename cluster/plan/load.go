package plan

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// ReadLoad is the load of a read. A write has the load 1: it costs its leader a log entry, a message to each follower
// and a change of the state, while a read is one lookup.
const ReadLoad = 0.25

// Load returns the load of the given writes and reads per second.
func Load(writes, reads float64) float64 { return writes + ReadLoad*reads }

// Idle reports whether a range's load is too low to determine its leader or to justify its bounds. A split by load aims
// at twice as much or more, so the next step does not undo it.
func Idle(load, threshold float64) bool { return load < threshold/16 }

// Limits of load distribution. The gap between uneven and gainMin keeps noise from moving anything back and forth.
const (
	uneven       = 1.2  // a node sheds leaders if it has more than this multiple of the mean load
	unevenVoters = 1.1  // likewise for voters; the work of followers adds to that of leaders
	gainMin      = 0.08 // a move must relieve the busier of its two nodes by this share of the mean

	smallPerNode = 4    // ranges split by load only while there are fewer small ones per node
	smallFill    = 0.25 // a split by size never creates a range below this Fill
	mergedFill   = 0.5  // maximum Fill of a merged range
)

// Limits of splits on a single node. One goroutine applies a range's writes, and has up to a twelfth of their work.
const (
	coresPerRange = 8
	soleThreshold = 4 // multiple of Loads.Threshold: below it, smaller batches cost more than a second goroutine gains
	soleVotersMin = 3 // with fewer drives, each of them has every write, and its writer is as busy as that goroutine
)

// SplitsAlone reports whether a node with that many cores splits ranges by load even if there is no other node.
func SplitsAlone(cores int) bool { return cores >= 2*coresPerRange }

// RangeLoad is a range with its load.
type RangeLoad struct {
	topology.Group
	Leader        topology.NodeID
	Writes, Reads float64  // per second
	Divisible     bool     // see SplitKey
	Fill          float64  // size as a share of the limit at which it splits
	Size          float64  // the last Fill that was counted; 0 if there is none
	Distant       []string // nodes that are too far away to lead it

	InCooldown bool // its leader or a voter was moved recently, or a step has failed
	Sustained  bool // its load has lasted long enough to justify a copy of the range
	Unused     bool // it has been idle long enough to be merged
	Held       bool // its start remains a bound: an operator may have chosen it, or a merge was refused
}

func (r *RangeLoad) load() float64 { return Load(r.Writes, r.Reads) }

// changing reports whether a replica of the range is being added or replaced. Four or six voters are never final. A
// follower is final only if it is the copy on the second of two nodes.
func (l *Loads) changing(r *RangeLoad) bool {
	n := len(r.Replicas)
	follows := l.TwoNodes && n == 2
	return (n > 2 && n%2 == 0) || slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return (!m.Voter && !follows) || m.Lost })
}

func (r *RangeLoad) on(id storage.DriveID) bool {
	return slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return m.Drive == id })
}

// Loads contains everything on which the distribution of load depends.
type Loads struct {
	Ranges    []RangeLoad // all of them, in the order of their bounds
	Drives    map[storage.DriveID]topology.Drive
	MayLead   func(storage.DriveID) bool // reports whether a drive may get a leader or a voter now
	Threshold float64                    // the load that one node leads before ranges split
	Swapping  bool                       // a Swap was requested that the ranges may not show yet
	TwoNodes  bool                       // the store has a Primary
	Cores     int                        // of the node that plans

	View       *View // of a new group; nil: no voter moves because of size
	RangeBytes int64 // size of a range whose Fill is 1, at most
	Turn       int   // rises with each plan, so that a limited search reaches all ranges
}

// Swap replaces the voter on one drive with a voter on another one.
type Swap struct{ From, To storage.DriveID }

// Step is one change of a range. Only Lead and Swap occur together: the leader first leaves the voter that is replaced.
type Step struct {
	Group topology.GroupID
	Split float64          // the range splits and keeps this share of its load
	Lead  topology.Replica // this voter becomes the leader
	Swap  Swap
	Merge topology.GroupID // this range, which is the following one, joins the range
}

// Steps returns what to do next: at most one step per range, and one Swap in total. Cheap remedies come first.
func (l *Loads) Steps() []Step {
	b := newLoadPlanner(l)
	if len(b.nodes) > 1 {
		b.splitDominant()
		if len(b.steps) > 0 {
			return b.steps // the leaders of the new ranges are not known yet
		}
		for b.moveLeader() {
		}
		if len(b.steps) == 0 && !b.moveVoterToLead() && !b.moveVoter() {
			b.trim()
		}
	} else {
		b.splitForCores()
	}
	if len(b.steps) == 0 {
		b.merge()
	}
	if len(b.steps) == 0 {
		b.spreadBySize()
	}
	return b.steps
}

// TooManySmallRanges reports whether there are so many small ranges that none splits by load.
func (l *Loads) TooManySmallRanges() bool { return newLoadPlanner(l).splitsLeft <= 0 }

// loadPlanner is the load of the nodes after the steps that are planned so far.
type loadPlanner struct {
	*Loads
	nodes        []topology.NodeID                    // that may lead, sorted
	leaderDrives map[topology.NodeID][]topology.Drive // their drives that may
	led          map[topology.NodeID]float64          // load of the ranges that a node leads
	applied      map[topology.NodeID]float64          // writes per second that its replicas apply
	written      map[storage.DriveID]float64          // the same by drive
	mean         float64                              // of led
	splitsLeft   int                                  // for more small ranges
	steps        []Step
}

func newLoadPlanner(l *Loads) *loadPlanner {
	b := &loadPlanner{
		Loads: l, leaderDrives: map[topology.NodeID][]topology.Drive{},
		led: map[topology.NodeID]float64{}, applied: map[topology.NodeID]float64{}, written: map[storage.DriveID]float64{},
	}
	for _, d := range l.Drives {
		if l.MayLead(d.ID) {
			b.leaderDrives[d.Node] = append(b.leaderDrives[d.Node], d)
		}
	}
	b.nodes = slices.Sorted(maps.Keys(b.leaderDrives))
	b.splitsLeft = smallPerNode * len(b.nodes)
	for _, r := range l.Ranges {
		b.led[r.Leader] += r.load()
		b.mean += r.load() / float64(max(1, len(b.nodes)))
		for _, m := range r.Replicas {
			b.applied[l.Drives[m.Drive].Node] += r.Writes
			b.written[m.Drive] += r.Writes
		}
		if r.Fill < smallFill {
			b.splitsLeft--
		}
	}
	return b
}

// overloaded reports whether a node leads at least floor, and clearly more than its share.
func (b *loadPlanner) overloaded(n topology.NodeID, floor float64) bool {
	return b.led[n] >= floor && b.led[n] > uneven*b.mean
}

// movable reports whether the leader or a voter of a range may be moved because of its load.
func (b *loadPlanner) movable(r *RangeLoad) bool {
	return !r.InCooldown && !Idle(r.load(), b.Threshold) && !slices.ContainsFunc(b.steps, func(s Step) bool { return s.Group == r.ID })
}

// successors returns the voters on other nodes that can take over the leadership of a range.
func (b *loadPlanner) successors(r *RangeLoad) (out []topology.Replica) {
	for _, m := range r.Replicas {
		if m.Voter && !m.Lost && b.MayLead(m.Drive) {
			out = append(out, m)
		}
	}
	return slices.DeleteFunc(FastLeaders(b.Drives, out), func(m topology.Replica) bool {
		n := b.Drives[m.Drive].Node
		return n == r.Leader || slices.Contains(r.Distant, string(n))
	})
}

// split plans a split if it is possible, and if another node can lead one of the parts.
func (b *loadPlanner) split(r *RangeLoad, share float64) bool {
	if b.splitsLeft <= 0 || !r.Divisible || b.changing(r) || len(b.successors(r)) == 0 {
		return false
	}
	b.splitsLeft--
	b.steps = append(b.steps, Step{Group: r.ID, Split: share})
	return true
}

// splitDominant splits the ranges that are too much for any one node. Each part gets a whole number of nodes' shares,
// so that n nodes need only n ranges.
func (b *loadPlanner) splitDominant() {
	for i := range b.Ranges {
		r := &b.Ranges[i]
		if shares := math.Round(r.load() / b.mean); r.load() >= b.Threshold && shares >= 2 {
			b.split(r, math.Floor(shares/2)/shares)
		}
	}
}

// splitForCores halves the range with the most writes on a single node, until there is a busy range for every
// coresPerRange cores. Reads do not count, because they use all cores anyway.
func (b *loadPlanner) splitForCores() {
	var busiest *RangeLoad
	busy := 0
	for i := range b.Ranges {
		r := &b.Ranges[i]
		if r.Writes >= b.Threshold {
			busy++
		}
		if b.splitsAlone(r) && (busiest == nil || r.Writes > busiest.Writes) {
			busiest = r
		}
	}
	if busiest != nil && b.splitsLeft > 0 && busy < b.Cores/coresPerRange {
		b.steps = append(b.steps, Step{Group: busiest.ID, Split: 0.5})
	}
}

// splitsAlone reports whether a range has all its voters on one node, and would gain from a split there.
func (b *loadPlanner) splitsAlone(r *RangeLoad) bool {
	if r.Writes < soleThreshold*b.Threshold || !r.Divisible || r.InCooldown || len(r.Replicas) < soleVotersMin || b.changing(r) {
		return false
	}
	return !slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return b.Drives[m.Drive].Node != r.Leader })
}

// peakReduction returns by how much the greater of two loads falls if the amount moves from the first to the second.
func peakReduction(from, to, amount float64) float64 { return from - max(from-amount, to+amount) }

// zoneLoad returns the mean load of the nodes in a zone.
func (b *loadPlanner) zoneLoad(z topology.Zone) float64 {
	var sum, nodes float64
	for _, n := range b.nodes {
		if b.leaderDrives[n][0].Zone == z {
			sum, nodes = sum+b.led[n], nodes+1
		}
	}
	return sum / nodes
}

// moveLeader plans the best move of a leader, and reports whether there is one. Moves are cheap, so they begin far
// below the threshold. Among targets with similar load, the one in the least busy zone wins.
func (b *loadPlanner) moveLeader() bool {
	var best *RangeLoad
	var to topology.Replica
	bestScore := math.Inf(-1)
	for i := range b.Ranges {
		r := &b.Ranges[i]
		if !b.movable(r) || !b.overloaded(r.Leader, 0) {
			continue
		}
		for _, m := range b.successors(r) {
			d := b.Drives[m.Drive]
			gain := peakReduction(b.led[r.Leader], b.led[d.Node], r.load())
			if score := gain - b.led[d.Node] - b.zoneLoad(d.Zone)/4; gain >= gainMin*b.mean && score > bestScore {
				best, to, bestScore = r, m, score
			}
		}
	}
	if best == nil {
		return false
	}
	b.led[best.Leader] -= best.load()
	b.led[b.Drives[to.Drive].Node] += best.load()
	b.steps = append(b.steps, Step{Group: best.ID, Lead: to})
	return true
}

// copying reports whether any range is getting a replica. Load causes only one copy at a time.
func (b *loadPlanner) copying() bool {
	return b.Swapping || slices.ContainsFunc(b.Ranges, func(r RangeLoad) bool { return b.changing(&r) })
}

// keepsSpread reports whether the voters of a range are distributed over zones and nodes at least as well after a swap,
// and are on drives that are as fast.
func (b *loadPlanner) keepsSpread(r *RangeLoad, s Swap) bool {
	var before, after []topology.Drive
	for _, m := range r.Replicas {
		before = append(before, b.Drives[m.Drive])
		if m.Drive != s.From {
			after = append(after, b.Drives[m.Drive])
		}
	}
	return imbalance(append(after, b.Drives[s.To])) <= imbalance(before) && b.Drives[s.To].Label.MetadataRank() <= b.Drives[s.From].Label.MetadataRank()
}

// swapTo returns how a node without a voter of the range can get one: from the follower whose node applies the most
// writes, to the fastest drive that applies the fewest.
func (b *loadPlanner) swapTo(r *RangeLoad, n topology.NodeID) (best Swap, ok bool) {
	if slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return b.Drives[m.Drive].Node == n }) {
		return best, false
	}
	to := slices.MinFunc(b.leaderDrives[n], func(x, y topology.Drive) int {
		return cmp.Or(x.Label.MetadataRank()-y.Label.MetadataRank(), cmp.Compare(b.written[x.ID], b.written[y.ID]), slices.Compare(x.ID[:], y.ID[:]))
	})
	for _, m := range r.Replicas {
		s, from := Swap{m.Drive, to.ID}, b.Drives[m.Drive].Node
		if from != r.Leader && (!ok || b.applied[from] > b.applied[b.Drives[best.From].Node]) && b.keepsSpread(r, s) {
			best, ok = s, true
		}
	}
	return best, ok
}

// bestSwap plans the swap with the greatest gain, if that is at least floor.
func (b *loadPlanner) bestSwap(floor float64, gain func(r *RangeLoad, from, to topology.NodeID) float64) bool {
	if b.copying() {
		return false
	}
	var best Step
	for i := range b.Ranges {
		r := &b.Ranges[i]
		if !b.movable(r) || !r.Sustained {
			continue
		}
		for _, n := range b.nodes {
			if !slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return gain(r, b.Drives[m.Drive].Node, n) > floor }) {
				continue // the usual case, and much cheaper than swapTo
			}
			if s, ok := b.swapTo(r, n); ok {
				if g := gain(r, b.Drives[s.From].Node, n); g > floor {
					best, floor = Step{Group: r.ID, Swap: s}, g
				}
			}
		}
	}
	if best.Group != 0 {
		b.steps = append(b.steps, best)
	}
	return best.Group != 0
}

// tooSlowToLead reports whether a node would not lead a range even if it had a voter: see FastLeaders and Distant.
func (b *loadPlanner) tooSlowToLead(r *RangeLoad, n topology.NodeID) bool {
	if slices.Contains(r.Distant, string(n)) {
		return true
	}
	return !slices.ContainsFunc(b.leaderDrives[n], func(d topology.Drive) bool { return !d.Label.Rotating() }) &&
		slices.ContainsFunc(r.Replicas, func(m topology.Replica) bool { return !b.Drives[m.Drive].Label.Rotating() && b.MayLead(m.Drive) })
}

// moveVoterToLead gives a voter to a node that should lead a range, but cannot without one.
func (b *loadPlanner) moveVoterToLead() bool {
	return b.bestSwap(gainMin*b.mean, func(r *RangeLoad, _, to topology.NodeID) float64 {
		if !b.overloaded(r.Leader, b.Threshold) || b.tooSlowToLead(r, to) {
			return 0
		}
		return peakReduction(b.led[r.Leader], b.led[to], r.load())
	})
}

// moveVoter evens out the work of followers. A new range has the voters of its parent, so without this the same five
// nodes would apply every write of a cluster of any size.
func (b *loadPlanner) moveVoter() bool {
	var mean float64
	for _, n := range b.nodes {
		mean += b.applied[n] / float64(len(b.nodes))
	}
	return b.bestSwap(gainMin*mean, func(r *RangeLoad, from, to topology.NodeID) float64 {
		if b.applied[from] < b.Threshold || b.applied[from] <= unevenVoters*mean {
			return 0
		}
		return peakReduction(b.applied[from], b.applied[to], r.Writes)
	})
}

// trim splits a range of an overloaded node whose ranges are all too large to move. The smaller part evens out the
// difference to the least busy node that can lead it.
func (b *loadPlanner) trim() {
	for _, n := range b.nodes {
		if !b.overloaded(n, b.Threshold) {
			continue
		}
		var largest *RangeLoad
		var part float64
		for i := range b.Ranges {
			r := &b.Ranges[i]
			if r.Leader != n || Idle(r.load(), b.Threshold) {
				continue
			}
			least := b.minLeaderLoad(r)
			if peakReduction(b.led[n], least, r.load()) >= gainMin*b.mean {
				largest = nil // r only has to wait until it may move
				break
			}
			if r.Divisible && !r.InCooldown && (largest == nil || r.load() > largest.load()) {
				largest, part = r, min(b.led[n]-least, r.load())/2
			}
		}
		if largest != nil && part >= max(gainMin*b.mean, shareMin*largest.load()) && !Idle(part/2, b.Threshold) && b.split(largest, 1-part/largest.load()) {
			return
		}
	}
}

// minLeaderLoad returns the lowest load among the nodes that can lead a range, now or after a swap.
func (b *loadPlanner) minLeaderLoad(r *RangeLoad) float64 {
	least := b.led[r.Leader]
	for _, m := range b.successors(r) {
		least = min(least, b.led[b.Drives[m.Drive].Node])
	}
	for _, n := range b.nodes {
		if _, ok := b.swapTo(r, n); ok && !b.tooSlowToLead(r, n) {
			least = min(least, b.led[n])
		}
	}
	return least
}

// merge joins adjacent ranges that are unused and small. They need their replicas on the same drives: if they differ,
// the voters of the smaller range move first.
func (b *loadPlanner) merge() {
	copying := b.copying()
	for i := 0; i+1 < len(b.Ranges); i++ {
		left, right := &b.Ranges[i], &b.Ranges[i+1]
		if !left.Unused || !right.Unused || right.Held || left.Fill+right.Fill > mergedFill || left.Bounds.End != right.Bounds.Start {
			continue
		}
		i++ // each range is in one pair, even while that pair waits: otherwise, its voters could move back and forth
		if left.InCooldown || right.InCooldown || b.changing(left) || b.changing(right) || len(left.Replicas) != len(right.Replicas) {
			continue
		}
		if !slices.ContainsFunc(left.Replicas, func(m topology.Replica) bool { return !right.on(m.Drive) }) {
			b.steps = append(b.steps, Step{Group: left.ID, Merge: right.ID})
			continue
		}
		moves, stays := right, left
		if left.Fill < right.Fill {
			moves, stays = left, right
		}
		if s, ok := b.align(moves, stays); ok && !copying {
			b.steps, copying = append(b.steps, s), true
		}
	}
}

// align returns a step that moves one voter of a range to a drive of another range.
func (b *loadPlanner) align(r, with *RangeLoad) (Step, bool) {
	for _, from := range r.Replicas {
		for _, to := range with.Replicas {
			s := Swap{from.Drive, to.Drive}
			if !with.on(from.Drive) && !r.on(to.Drive) && b.MayLead(to.Drive) && b.keepsSpread(r, s) {
				return b.swapStep(r, s), true
			}
		}
	}
	return Step{}, false
}

// swapStep returns the step for a swap that may replace the leader.
func (b *loadPlanner) swapStep(r *RangeLoad, s Swap) Step {
	step := Step{Group: r.ID, Swap: s}
	if others := b.successors(r); b.Drives[s.From].Node == r.Leader && len(others) > 0 {
		step.Lead = others[0]
	}
	return step
}
