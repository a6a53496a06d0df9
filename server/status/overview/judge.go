package overview

import (
	"cmp"
	"slices"

	"cairn/cluster/plan"
	"cairn/cluster/plan/loss"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Evidence is what must be known about the stored data to judge a loss, in addition to the status.
type Evidence struct {
	Topology      *topology.Topology            // with hardware; without the placement groups that are empty and can get no data
	Unrewritten   []storage.PGID                // outgrown groups that still have data, in order
	Outdated      []storage.PGID                // including those without known data, in order
	SeenEmpty     map[storage.PGID]bool         // see MoveTracker.SeenEmpty
	Occupied      map[storage.StorageClass]bool // see OccupiedClasses
	Shortfall     plan.Shortfall
	MissedShards  int  // the most shards that a chunk in the repair queue lacks
	UploadRepairs bool // uploads in progress lack shards
	AlarmsUnread  bool // so status.Redundancy.Unconfirmed is unknown

	QueueExamined   bool // the workers have tried the repair queue since the latest failure: see DiscountMissedShards
	MissedOnWorking int  // if so, the most shards that one of those chunks lacks on drives that work
}

// facts is a set of circumstances that a judgment takes into account. Without any, there is only the current layout of
// one class, each drive is a disk that works, and each node is a machine.
type facts uint32

const (
	sharedDisks facts = 1 << iota
	sharedMachines
	hiddenMachines // see topology.Domains.HidesMachine
	dataDirs       // one of several nodes stops without its data directory, because it lacks the shares of the others
	unsavedKeys
	savedKeys
	unseenDisks // a secret is on any disk that cairn cannot tell from its own
	otherClasses
	shortfall // those of Evidence.Shortfall, even without objects: a lifecycle rule may move some there at any time
	olderGroups
	lateUploads
	removedDrives
	downDrives
	failures // including those that are not recorded yet, and replicas that are not current
	missingShards
	uncertainty // nothing can be promised
	absentNodes // only they may know of some damage, so no further failure is allowed

	physical = sharedDisks | sharedMachines | hiddenMachines | dataDirs
	lasting  = physical | unsavedKeys | olderGroups | removedDrives // they remain when all drives work
)

// judge describes a real or a planned store to package loss.
type judge struct {
	Evidence
	status  *status.Status
	domains topology.Domains
	used    []topology.Drive // see placement.DrivesInUse
	drives  map[storage.DriveID]*status.Drive
	zones   map[string]topology.Zone // by disk, for those that have a drive
	places  map[placeKey]*loss.Place

	withDataDirs facts // see includeColderClasses
}

type placeKey struct {
	drive storage.DriveID
	facts facts
}

func newJudge(e Evidence, s *status.Status) *judge {
	j := &judge{
		Evidence: e, status: s, domains: topology.NewDomains(e.Topology.SortedDrives()), used: placement.DrivesInUse(e.Topology),
		drives: map[storage.DriveID]*status.Drive{}, zones: map[string]topology.Zone{}, places: map[placeKey]*loss.Place{},
	}
	for i := range s.Drives {
		if id := DriveID(e.Topology, s.Drives[i].ID); !id.IsZero() && s.Drives[i].State != "removed" {
			j.drives[id] = &s.Drives[i]
			for _, disk := range j.domains.Disks(id) {
				j.zones[disk] = e.Topology.Drives[id].Zone
			}
		}
	}
	return j
}

// store returns all that the objects of a class need.
func (j *judge) store(f facts, class storage.StorageClass) loss.Store {
	return slices.Concat(j.metadata(f, j.status.Groups...), j.secrets(f), j.data(f, class))
}

// tolerance returns what some parts survive.
func (j *judge) tolerance(f facts, parts loss.Store) placement.Survival {
	if f&(uncertainty|absentNodes) != 0 || len(j.status.Groups) == 0 {
		return placement.NoTolerance()
	}
	t := parts.Tolerance()
	if len(j.status.Nodes) > 1 && !t.Node {
		t.Zone = -1 // a machine with nodes of several zones fails with one of them
	}
	return t
}

// data returns the placement groups of a class, which must be one of levelKeys.
func (j *judge) data(f facts, class storage.StorageClass) (all loss.Store) {
	for _, pg := range j.Topology.PGs {
		if j.counts(f, class, &pg) {
			all = append(all, j.shards(f, &pg)...)
		}
	}
	return all
}

func (j *judge) counts(f facts, class storage.StorageClass, pg *topology.PG) bool {
	_, older := slices.BinarySearch(j.Unrewritten, pg.ID)
	_, outgrown := slices.BinarySearch(j.Outdated, pg.ID)
	if older && f&olderGroups == 0 || outgrown && !older && f&lateUploads == 0 || pg.Temporary && !outgrown && f&(failures|downDrives) == 0 {
		return false
	}
	own := placement.SameTarget(pg.Class)
	return own == class || f&otherClasses != 0 && j.inUse(own) || f&shortfall != 0 && slices.Contains(j.Shortfall.Classes, own)
}

func (j *judge) inUse(class storage.StorageClass) bool {
	return j.Occupied[class] || HasObjects(&j.status.Usage, class)
}

func (j *judge) shards(f facts, pg *topology.PG) loss.Store {
	q := loss.Quorum{Need: int(pg.Scheme.K)}
	if f&missingShards != 0 { // they may be in any group, at its most valuable positions
		q.Need += j.missedIn(pg) + int(min(j.status.Redundancy.DamagedShards, placement.ShardsMax))
	}
	for i, id := range pg.Drives {
		if f&missingShards == 0 && !j.works(f, id) && i < len(pg.Previous) && !pg.Previous[i].IsZero() {
			id = pg.Previous[i] // readers ask it until the move is complete
		}
		switch {
		case !j.works(f, id):
		case f&missingShards == 0 || pg.DirtySince[i] == 0:
			q.Copies = append(q.Copies, loss.Copy{j.place(f, id)})
		case plan.IsVoluntaryMove(j.Topology, pg, i) && j.works(f, pg.Previous[i]):
			q.Copies = append(q.Copies, loss.Copy{j.place(f, id), j.place(f, pg.Previous[i])})
		}
	}
	return loss.Data(q)
}

func (j *judge) metadata(f facts, groups ...status.Group) (all loss.Store) {
	for _, g := range groups {
		var members []topology.Drive
		var voters, replicas []loss.Copy
		for _, r := range g.Replicas {
			id := DriveID(j.Topology, r.Drive)
			if r.Voter {
				members = append(members, j.Topology.Drives[id])
			}
			if !j.works(f, id) || f&failures != 0 && r.State != "leader" && r.State != "follower" {
				continue
			}
			c := loss.Copy{j.place(f, id)}
			if replicas = append(replicas, c); r.Voter {
				voters = append(voters, c)
			}
		}
		need := placement.VotersNeeded(j.Topology, members)
		all = append(all, loss.Metadata(loss.Quorum{Copies: voters, Need: need}, replicas)...)
	}
	return all
}

// secrets returns the keys that the whole store needs. A key of only some nodes is lost only with their data
// directories, without which these nodes count as stopped anyway.
func (j *judge) secrets(f facts) (all loss.Store) {
	nodes := 0 // that must report a secret
	for _, n := range j.status.Nodes {
		if !n.Silent || !j.isHeld(topology.NodeID(n.Name)) {
			nodes++
		}
	}
	for _, s := range j.status.Secrets {
		if len(s.Nodes) < nodes || s.Exported && f&savedKeys == 0 || !s.Exported && f&unsavedKeys == 0 {
			continue
		}
		sources := []loss.Quorum{{Need: 1}}
		for _, node := range s.Nodes {
			sources[0].Copies = append(sources[0].Copies, loss.Copy{j.secretPlace(f, &s, topology.NodeID(node))})
		}
		for _, split := range s.Splits {
			shares := loss.Quorum{Need: split.Need}
			for _, drive := range split.Drives {
				if id := DriveID(j.Topology, drive); j.works(f, id) {
					shares.Copies = append(shares.Copies, loss.Copy{j.place(f, id)})
				}
			}
			sources = append(sources, shares)
		}
		all = append(all, loss.Secret(s.Exported, sources...)...)
	}
	return all
}

func (j *judge) works(f facts, id storage.DriveID) bool {
	switch d := j.drives[id]; {
	case f&failures != 0:
		return d != nil && d.State == "active" && !d.Fails()
	case f&downDrives != 0:
		return plan.IsUp(j.Topology, id)
	}
	return f&removedDrives == 0 || j.Topology.Drives[id].State != topology.DriveRemoved
}

func (j *judge) place(f facts, id storage.DriveID) *loss.Place {
	key := placeKey{id, f & physical}
	if p := j.places[key]; p != nil {
		return p
	}
	d := j.Topology.Drives[id]
	p := &loss.Place{Disks: []string{id.String()}, Node: d.Node, Machine: j.machine(f, d.Node), Zone: d.Zone}
	if f&sharedDisks != 0 {
		p.Disks = j.domains.Disks(id)
	}
	if p.AnyMachine = f&hiddenMachines != 0 && j.domains.HidesMachine(d.Node); p.AnyMachine {
		p.Disks = append(p.Disks, j.domains.Aliases(d.Node, d.Hardware.Disks)...)
	}
	if f&dataDirs != 0 && len(j.status.Nodes) > 1 {
		disks := j.domains.DataDirDisks(d.Node)
		if p.AnyMachine {
			disks = append(disks, j.domains.Aliases(d.Node, j.domains.DataDir(d.Node))...)
		}
		for _, s := range j.status.Secrets { // the node does not start without its seal key either
			disks = append(disks, j.domains.Qualify(d.Node, topology.Disks(s.Disks[string(d.Node)]))...)
		}
		p.DataDir = j.placeOn(f, d.Node, disks)
	}
	j.places[key] = p
	return p
}

// secretPlace returns where a node keeps a secret. A seal key on an unseen disk counts as lost with the data directory.
func (j *judge) secretPlace(f facts, s *status.Secret, node topology.NodeID) *loss.Place {
	own, disks := j.domains.DataDir(node), j.domains.DataDirDisks(node)
	if file, ok := s.Disks[string(node)]; ok {
		if own = topology.Disks(file); !own.Unseen() {
			disks = nil
		}
		disks = append(disks, j.domains.Qualify(node, own)...)
	}
	if f&unseenDisks != 0 && !slices.ContainsFunc(j.domains.Qualify(node, own), func(disk string) bool { return j.zones[disk] != "" }) {
		for id := range j.drives {
			if d := j.Topology.Drives[id]; d.Node == node && (own.Unseen() || d.Hardware.Disks.Unseen()) {
				disks = append(disks, j.domains.Disks(id)...)
			}
		}
	}
	return j.placeOn(f, node, disks)
}

// placeOn returns a place of a node that is no drive.
func (j *judge) placeOn(f facts, node topology.NodeID, disks []string) *loss.Place {
	p := &loss.Place{Disks: disks, Node: node, Machine: j.machine(f, node), Zone: j.Topology.Nodes[node].Zone, NoDrive: true}
	p.AnyMachine = f&hiddenMachines != 0 && j.domains.HidesMachine(node)
	for _, disk := range p.Disks {
		if zone, hasDrive := j.zones[disk]; hasDrive {
			p.NoDrive, p.Zone = false, cmp.Or(p.Zone, zone) // a single node has no zone of its own
		}
	}
	return p
}

func (j *judge) machine(f facts, node topology.NodeID) string {
	if f&sharedMachines == 0 {
		return string(node)
	}
	return j.domains.Machine(node)
}
