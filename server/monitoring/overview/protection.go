package overview

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
)

// Evidence is what Protection needs to know about the stored data, in addition to the status.
type Evidence struct {
	Topology      *cluster.Topology             // without the placement groups that are empty and can get no data
	Unrewritten   []storage.PGID                // outgrown groups that still have data, in order
	Outdated      []storage.PGID                // including those without known data, in order
	Occupied      map[storage.StorageClass]bool // see OccupiedClasses
	MissedShards  int                           // the most shards that a chunk in the repair queue lacks
	KeysOnOneDisk bool                          // the encryption keys would be lost with the disk of the data directory
}

// Protection returns what may fail now. It begins with the layout of STANDARD, and then takes one kind of weakness
// after the other into account. Each one that lowers the result adds a sentence. s must be complete otherwise.
func Protection(e Evidence, s *status.Status) *status.Protection {
	v := newProtectionView(e, s)
	if chosen := v.oneCopyByChoice(); chosen != "" {
		return &status.Protection{Text: chosen}
	}
	planned := v.tolerance()
	now, reasons := planned, []string(nil)
	for _, w := range v.weaknesses() {
		if !w.present || now.Drives == 0 {
			continue
		}
		w.include()
		if lower := now.And(v.tolerance()); reported(lower) != reported(now) {
			now, reasons = lower, append(reasons, w.reason)
		}
	}
	first := reported(now).Sentence(len(s.Nodes))
	if only := v.onlyCopy(); only != "" {
		first = only
	}
	if two := describeTwoMachines(e, s, reported(now)); two != "" {
		first = two
	}
	return &status.Protection{Tolerance: reported(now), Planned: reported(planned), Text: strings.Join(append([]string{first}, reasons...), " ")}
}

func reported(t placement.Survival) status.Tolerance {
	return status.Tolerance{Drives: t.Drives, Node: t.Node, Zone: t.Zone >= 0}
}

// protectionView is a store as Protection sees it at one step.
type protectionView struct {
	Evidence
	status *status.Status
	ids    map[string]storage.DriveID // by the IDs in the status
	drives map[storage.DriveID]*status.Drive

	// The weaknesses that are taken into account so far.
	otherClasses, olderGroups, lateUploads, sharedDisks, keyShares, failures, missingShards, hopeless bool
}

func newProtectionView(e Evidence, s *status.Status) *protectionView {
	v := &protectionView{Evidence: e, status: s, ids: map[string]storage.DriveID{}, drives: map[storage.DriveID]*status.Drive{}}
	for id := range e.Topology.Drives {
		v.ids[id.String()] = id
	}
	for i := range s.Drives {
		if id, ok := v.ids[s.Drives[i].ID]; ok && s.Drives[i].State != "removed" {
			v.drives[id] = &s.Drives[i]
		}
	}
	return v
}

// weakness is a reason why data may survive less than the layout of STANDARD does.
type weakness struct {
	present bool // false saves the work
	include func()
	reason  string
}

func (v *protectionView) weaknesses() []weakness {
	s, r := v.status, &v.status.Redundancy
	hopeless := func() { v.hopeless = true }
	a, b := v.sharingDrives()
	silent := slices.IndexFunc(s.Nodes, func(n status.Node) bool { return n.Silent })
	all := []weakness{
		{r.LostObjects > 0, hopeless, "Some objects are lost already."},
		{r.Unreadable > 0, hopeless, "Some objects cannot be read already."},
		{len(r.Faults) > 0 || r.MoreFaults > 0, hopeless, "Some metadata, keys or contents are damaged already."},
		{a != "", func() { v.sharedDisks = true }, fmt.Sprintf("%s and %s are on one file system, so they would fail together: mount the missing disk, or retire one of them.", a, b)},
		{v.KeysOnOneDisk, hopeless, "The encryption keys would be lost with the disk of the data directory."},
		{s.Keys != nil && s.Keys.SharesNeeded > 0, func() { v.keyShares = true },
			"A larger loss could include the data directory and too many shares of the encryption keys: save them with 'cairn keys export FILE'."},
		{len(s.Usage.Classes) > 0 || len(v.Occupied) > 0, func() { v.otherClasses = true }, "Some objects are in a storage class that survives less than STANDARD."},
		{len(v.Unrewritten) > 0, func() { v.olderGroups = true }, "Protection is reduced until older objects are rewritten for the current drives."},
		{len(v.Outdated) > 0, func() { v.lateUploads = true }, "Protection is reduced until no upload can use the previous layout."},
		{true, func() { v.failures = true }, "Protection is reduced until all drives and metadata replicas work again."},
		{r.DirtySlots > 0 || v.MissedShards > 0 || r.DamagedShards > 0, func() { v.missingShards = true }, "Protection is reduced until missing shards are rebuilt or moved."},
		{r.RepairMore, hopeless, "So many objects lack shards that cairn has not counted them all."},
		{s.Unsure != "" || s.Usage.Partial || slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" }), hopeless,
			"Some metadata is unavailable, so cairn cannot check more."},
	}
	if silent >= 0 {
		all = append(all, weakness{true, hopeless, fmt.Sprintf("Node %s does not respond, so cairn cannot check more.", s.Nodes[silent].Name)})
	}
	return all
}

// tolerance returns what all placement groups and Raft groups survive.
func (v *protectionView) tolerance() placement.Survival {
	if v.hopeless || len(v.status.Groups) == 0 {
		return placement.NoTolerance()
	}
	weakest := placement.Survival{Drives: math.MaxInt, Zone: math.MaxInt, Node: true}
	for i := range v.status.Groups {
		weakest = weakest.And(v.voterTolerance(&v.status.Groups[i]))
	}
	if v.keyShares {
		weakest = weakest.And(v.keyShareTolerance())
	}
	for _, pg := range v.placementGroups() {
		weakest = weakest.And(placement.ToleranceOf(v.shardsOf(&pg)))
	}
	return weakest
}

// placementGroups returns the groups that are taken into account so far.
func (v *protectionView) placementGroups() (all []cluster.PG) {
	used := classesInUse(&v.status.Usage)
	for id, pg := range v.Topology.PGs {
		class := placement.SameTarget(pg.Class)
		_, older := slices.BinarySearch(v.Unrewritten, id)
		_, outgrown := slices.BinarySearch(v.Outdated, id)
		if older && !v.olderGroups || outgrown && !older && !v.lateUploads {
			continue
		}
		if class == storage.Standard || v.otherClasses && (used(class) || v.Occupied[class]) {
			all = append(all, pg)
		}
	}
	return all
}

func (v *protectionView) voterTolerance(g *status.Group) placement.Survival {
	var voters []cluster.Drive
	var working [][]placement.Location
	for _, r := range g.Replicas {
		if id := v.ids[r.Drive]; r.Voter {
			voters = append(voters, v.Topology.Drives[id])
			if !v.failures || v.works(id) && (r.State == "leader" || r.State == "follower") {
				working = append(working, []placement.Location{v.locate(id)})
			}
		}
	}
	return placement.ToleranceOf(working, placement.VotersNeeded(voters, placement.HasPairs(v.Topology)))
}

// keyShareTolerance returns what the shares of the keys survive. Any loss may include the data directory, which has the
// keys themselves.
func (v *protectionView) keyShareTolerance() placement.Survival {
	var shares [][]placement.Location
	for id := range v.drives {
		if !v.failures || v.works(id) {
			shares = append(shares, []placement.Location{v.locate(id)})
		}
	}
	return placement.ToleranceOf(shares, v.status.Keys.SharesNeeded)
}

// shardsOf returns the locations of a group's complete shards, and how many of them are needed.
func (v *protectionView) shardsOf(pg *cluster.PG) (complete [][]placement.Location, need int) {
	need = int(pg.Scheme.K)
	if v.missingShards { // they may be in any group, at its most valuable positions
		need += v.MissedShards + int(min(v.status.Redundancy.DamagedShards, placement.ShardsMax))
	}
	for i, id := range pg.Drives {
		switch {
		case v.failures && !v.works(id):
		case !v.missingShards || pg.DirtySince[i] == 0:
			complete = append(complete, []placement.Location{v.locate(id)})
		case plan.IsVoluntaryMove(v.Topology, pg, i) && v.works(pg.Previous[i]):
			complete = append(complete, []placement.Location{v.locate(id), v.locate(pg.Previous[i])})
		}
	}
	return complete, need
}

func (v *protectionView) works(id storage.DriveID) bool {
	d := v.drives[id]
	return d != nil && d.State == "active" && !d.Fails()
}

func (v *protectionView) locate(id storage.DriveID) placement.Location {
	d := v.Topology.Drives[id]
	l := locationOf(&d)
	if row := v.drives[id]; v.sharedDisks && row != nil {
		l.Disk = cmp.Or(diskOf(row), l.Disk)
	}
	return l
}

// locationOf returns the location of a drive that has a disk of its own.
func locationOf(d *cluster.Drive) placement.Location {
	return placement.Location{Disk: string(d.ID[:]), Node: d.Node, Zone: d.Zone}
}

// diskOf returns a name that drives on the same file system share, or "" if the file system is unknown.
func diskOf(d *status.Drive) string {
	if d.FileSystem == "" || d.State == "removed" {
		return ""
	}
	return d.Node + " " + d.FileSystem
}

// sharingDrives returns the names of two drives on one file system, or "" if there are none.
func (v *protectionView) sharingDrives() (a, b string) {
	first := map[string]string{}
	for i := range v.status.Drives {
		d := &v.status.Drives[i]
		if disk := diskOf(d); first[disk] != "" {
			return first[disk], v.name(d)
		} else if disk != "" {
			first[disk] = v.name(d)
		}
	}
	return "", ""
}

// name returns a drive as commands accept it.
func (v *protectionView) name(d *status.Drive) string {
	if len(v.status.Nodes) > 1 {
		return d.Node + ":" + d.Path
	}
	return d.Path
}

// oneCopyByChoice returns the sentence for a store whose level asks for no redundancy, or "" for other stores. It
// applies as soon as the level is recorded, because any object may be rewritten from then on.
func (v *protectionView) oneCopyByChoice() string {
	t := v.Topology
	switch t.Protection.Of(storage.Standard).Mode {
	case cluster.LevelNone:
		return "There is one copy of each object: if a drive fails, you need your backup."
	case cluster.LevelRedundant:
		if p, err := placement.PlanFor(t.Protection, storage.Standard, plan.ShardDrives(t), false); err == nil && p.Scheme.M == 0 {
			return "cairn keeps one copy and relies on your RAID."
		}
	}
	return ""
}

// onlyCopy returns a sentence that names the drive with the only copy of all metadata, or "" if there are others.
func (v *protectionView) onlyCopy() string {
	if !slices.ContainsFunc(v.status.Groups, func(g status.Group) bool { return len(g.Replicas) < 2 }) {
		return "" // 'cairn recover' can continue with the replicas that do not vote
	}
	var voter *status.Drive
	for _, g := range v.status.Groups {
		for _, r := range g.Replicas {
			if d := v.drives[v.ids[r.Drive]]; r.Voter && voter != nil && d != voter {
				return ""
			} else if r.Voter {
				voter = d
			}
		}
	}
	switch {
	case voter == nil:
		return ""
	case len(v.drives) == 1:
		return fmt.Sprintf("There is one copy: if %s fails, you need your backup.", v.name(voter))
	}
	return fmt.Sprintf("There is one copy of the metadata: if %s fails, you need your backup.", v.name(voter))
}
