package overview

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster/plan/loss"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// AddProtection adds all that a status says about further failures. s must have its plans, usage and damage.
func AddProtection(e Evidence, s *status.Status) {
	s.Redundancy.Unreadable += newJudge(e, s).unreadableGroups()
	j := newJudge(e.withComingGroups(), s)
	j.includeColderClasses()
	s.Protection = j.protection(storage.Standard)
	if len(s.Nodes) < 2 && s.Protection.Drives > 0 && slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Voters == 2 }) {
		s.Protection.Text = withNote(s.Protection.Text, "After a failure while the server is stopped, the start may ask for 'cairn recover'.")
	}
	s.Protection.Shortfall = shortfallText(e.Topology, e.Shortfall)
	s.Sharing, s.Assumption = j.domains.Sharing(), j.domains.Assumption()
	now := j.now()
	s.Protection.Readable = j.isReadable(now)
	if j.isSimulated() {
		s.Protection.Simulated, s.Protection.Text, s.Sharing = true, j.simulatedText(now), ""
	}
	j.addStops(now)
	for i, g := range s.Groups {
		s.Groups[i].Survives = fmt.Sprintf("Its voters survive %s.", j.tolerance(now&^(uncertainty|absentNodes), j.metadata(now, g)))
	}
	j.addClasses(now &^ (otherClasses | shortfall))
	j.addKeyRisks(now)
}

// includeColderClasses lets the sentence cover the colder classes, even without objects, if the disks of data
// directories weaken them more than STANDARD. Placement does not know that such a disk stops all drives of a node.
func (j *judge) includeColderClasses() {
	if len(j.status.Nodes) < 2 || j.Topology.Protection.ClassDrives == 0 || len(j.Shortfall.Classes) > 0 {
		return
	}
	const placed = sharedMachines | sharedDisks
	survives := func(f facts, class storage.StorageClass) status.Tolerance {
		return reported(j.tolerance(f, j.store(f, class)))
	}
	standard := survives(placed|dataDirs, storage.Standard)
	for _, class := range []storage.StorageClass{storage.StandardIA, storage.Glacier} {
		if lostTolerance(standard, survives(placed|dataDirs, class)) && !lostTolerance(standard, survives(placed, class)) {
			j.Shortfall.Classes, j.withDataDirs = append(j.Shortfall.Classes, class), shortfall
		}
	}
}

// unreadableGroups returns the number of placement groups with objects that cannot be read until drives return. Data
// that permanently lacks drives is lost, and is counted object by object.
func (j *judge) unreadableGroups() (n int) {
	for _, pg := range j.Topology.PGs {
		if HasObjects(&j.status.Usage, pg.Class) && !j.SeenEmpty[pg.ID] &&
			j.counts(downDrives|olderGroups|otherClasses, storage.Standard, &pg) &&
			j.shards(downDrives, &pg).After(loss.Loss{}) > j.shards(removedDrives, &pg).After(loss.Loss{}) {
			n++
		}
	}
	return n
}

// addClasses adds what the stored and the new objects of each class survive.
func (j *judge) addClasses(now facts) {
	others, othersNow := j.tolerance(lasting, j.store(lasting, "")), j.tolerance(now, j.store(now, ""))
	for i := range j.status.Plans {
		p := &j.status.Plans[i]
		class := placement.SameTarget(storage.StorageClass(p.Class))
		promise, _ := placement.PromiseOf(j.Topology.Protection, class, j.Topology.SortedDrives()) // Plans has succeeded
		shards := promise.Shards.And(j.tolerance(lasting, j.data(lasting, class)))
		p.ShardsSurvive, p.Survives = shards.String(), shards.And(others).String()
		p.SurvivesNow = shards.And(othersNow).And(j.tolerance(now, j.data(now, class))).String()
	}
}

// addKeyRisks adds the loss of the data directory or of its disk, if that would lose the keys.
func (j *judge) addKeyRisks(now facts) {
	node := topology.NodeID(j.status.Node)
	keys, dir := cmp.Or(j.status.Keys, &status.Keys{}), j.placeOn(now, node, j.domains.DataDirDisks(node))
	if len(keys.Risks) > 0 { // with a seal key of the operator, that is the risk
		return
	}
	lost, loses := loss.Loss{Disks: dir.Disks}, status.Loses(j.status.Secrets...)
	switch {
	case j.secrets(now&^physical).After(lost) == loss.LosesData:
		if j.status.Keys == nil {
			return // a new store, which is about to write its shares
		}
		keys.Risks = []status.KeyRisk{{ID: "data-directory", Failure: "the data directory", Loses: loses,
			Do: "bring all drives back, so that they can save the keys, or run 'cairn keys export keys.json'"}}
	case j.secrets(now).After(lost) == loss.LosesData && j.store(now&^unsavedKeys, storage.Standard).After(lost) < loss.LosesData:
		keys.Risks = []status.KeyRisk{{ID: "system-disk", Failure: "the disk with the data directory", Loses: loses + ", although the other drives still have them",
			Do: "run 'cairn keys export keys.json' on another disk, and keep the file apart from the drives, or add drives"}}
		j.status.Keys = keys
	}
	for _, s := range j.status.Secrets {
		if len(j.status.Nodes) < 2 && !dir.NoDrive && s.Encrypts && !s.Exported && len(s.Splits) > 0 {
			keys.SharesNeeded = s.Splits[0].Need
		}
	}
}

// protection returns what may fail now. It begins with the layout of a class, and then takes one weakness after the
// other into account. The last one that lowers the result is the reason.
func (j *judge) protection(class storage.StorageClass) *status.Protection {
	if chosen := oneCopyByChoice(j.Topology, class); chosen != "" {
		return &status.Protection{Text: chosen}
	}
	with := func(f facts) status.Tolerance { return reported(j.tolerance(f, j.store(f, class))) }
	p := &status.Protection{Planned: with(0)}
	p.Tolerance = p.Planned
	var f facts
	reason := ""
	for _, w := range j.weaknesses() {
		mirrored := j.twoMachines(f, class, 0) != ""
		if f |= w.facts; p.Drives == 0 && !mirrored || w.reason == "" {
			continue
		}
		if lower := with(f); lostTolerance(p.Tolerance, lower) || mirrored && j.twoMachines(f, class, 0) == "" {
			if w.facts == unsavedKeys && lower.Drives > 0 {
				w.reason = "A larger loss could include " + j.keyHolder() + " and too many shares of the encryption keys: save them with 'cairn keys export FILE'."
			}
			p.Tolerance, reason = lower, w.reason
		}
	}
	p.Text = withNote(cmp.Or(j.twoMachines(f, class, p.Drives), j.onlyCopy(), p.Sentence(len(j.status.Nodes))), reason)
	if lostTolerance(p.Tolerance, reported(j.secrets(f|savedKeys|unseenDisks).Tolerance())) {
		p.Text = withNote(p.Text, j.keyCaveat(f, p.Tolerance))
	}
	return p
}

// withNote adds a sentence to a text, or a clause if the text has two sentences already.
func withNote(text, note string) string {
	switch {
	case note == "":
		return text
	case strings.Contains(text, ". "):
		return strings.TrimSuffix(text, ".") + "; " + strings.ToLower(note[:1]) + note[1:]
	}
	return text + " " + note
}

// isReadable reports whether all objects are known to be readable now.
func (j *judge) isReadable(now facts) bool {
	return now&uncertainty == 0 && len(j.status.Groups) > 0 && j.store(now&^shortfall, storage.Standard).After(loss.Loss{}) == loss.Serves
}

// isSimulated reports whether the store consists of several directories that cairn has created on one disk.
func (j *judge) isSimulated() bool {
	drives := j.Topology.SortedDrives()
	return len(j.status.Nodes) < 2 && len(j.drives) > 1 && len(j.used) > 0 && !slices.ContainsFunc(drives, func(d topology.Drive) bool {
		disks := j.domains.Disks(d.ID)
		return j.drives[d.ID] != nil && (filepath.IsAbs(d.Path) || !slices.Equal(disks, j.domains.Disks(j.used[0].ID)))
	})
}

// simulatedText says what the store would survive now if each directory were a disk.
func (j *judge) simulatedText(now facts) string {
	apart := now &^ (physical | unsavedKeys)
	tolerance := reported(j.tolerance(apart, j.store(apart, storage.Standard)))
	would := "no drive could fail now."
	if tolerance.Drives > 0 {
		would = fmt.Sprintf("any %s could fail.", tolerance.Failures())
	}
	return fmt.Sprintf("The %d drives are simulated on one disk, which must not fail. On separate disks, %s", len(j.drives), would)
}

// keyCaveat returns the sentence for a tolerance that relies on an export, or on a disk that cairn cannot see.
func (j *judge) keyCaveat(f facts, t status.Tolerance) string {
	if lostTolerance(t, reported(j.secrets(f|unseenDisks).Tolerance())) {
		return fmt.Sprintf("This assumes that %s is not on the disk of a drive, which cairn cannot see: to be safe, run 'cairn keys export FILE'.", j.keyHolder())
	}
	return fmt.Sprintf("If %s is lost, you may need your export of the keys, which cairn assumes is on another disk: 'cairn keys import keys.json --passphrase @passphrase.txt'.", j.keyHolder())
}

// keyHolder names the places that have secrets.
func (j *judge) keyHolder() string {
	if slices.ContainsFunc(j.status.Secrets, func(s status.Secret) bool { return len(s.Disks) > 0 }) {
		return "your seal key or the data directory"
	}
	return "the data directory"
}

func reported(t placement.Survival) status.Tolerance {
	return status.Tolerance{Drives: t.Drives, Node: t.Node, Zone: t.Zone >= 0}
}

func lostTolerance(before, after status.Tolerance) bool {
	return after.Drives < before.Drives || before.Node && !after.Node || before.Zone && !after.Zone
}

// weakness is a reason why data may survive less than its layout does.
type weakness struct {
	present bool
	facts   facts
	reason  string // empty if the facts alone change nothing
}

// weaknesses returns those that the store may have.
func (j *judge) weaknesses() []weakness {
	s, r := j.status, &j.status.Redundancy
	leaderless := slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" })
	all := []weakness{
		{r.LostObjects > 0 && r.DoubtOfLoss == "", uncertainty, "Some objects are lost already."},
		{r.LostObjects > 0 || r.Unreadable > 0, uncertainty, "Some objects cannot be read already."},
		{len(r.Faults) > 0 || r.MoreFaults > 0 || s.Keys != nil && s.Keys.Missing != "", uncertainty, "Some metadata, keys or contents are damaged already."},
		{len(r.Unconfirmed) > 0, uncertainty, "A node that does not respond may know of damage."},
		{len(s.Nodes) > 1, sharedMachines, "Some nodes share a machine, so they would fail together."},
		{true, sharedDisks, j.sharedDisk()},
		{len(s.Nodes) > 1, hiddenMachines, "Containers may share a machine and its disks: name the host of each node with --machine."},
		{len(s.Nodes) > 1, dataDirs | j.withDataDirs, "A node has " + j.keyHolder() + " on the disk of a drive, and would stop with that disk."},
		{len(s.Usage.Classes) > 0 || len(j.Occupied) > 0, otherClasses, "Some objects are in a storage class that survives less than STANDARD."},
		{len(j.Shortfall.Classes) > 0, shortfall, "The colder storage classes survive less than STANDARD."},
		{len(j.Unrewritten) > 0, olderGroups, "Protection is reduced until older objects are rewritten for the current drives."},
		{len(j.Outdated) > 0, lateUploads, "Full protection begins when no upload can use the previous layout, usually within a minute."},
		{true, failures, "Protection is reduced until all drives and metadata replicas work again."},
		{len(s.Secrets) > 0, unsavedKeys, "The encryption keys would be lost with the disk of " + j.keyHolder() + ": save them on another disk with 'cairn keys export FILE'."},
		{r.DirtySlots > 0 || j.MissedShards > 0 || r.DamagedShards > 0, missingShards, "Protection is reduced until missing shards are rebuilt or moved."},
		{r.RepairMore && !j.QueueExamined, uncertainty, "So many objects lack shards that cairn has not counted them all."},
		{s.Unsure != "" || s.Usage.Partial || j.AlarmsUnread || leaderless, uncertainty,
			"Some metadata is unavailable, so cairn cannot check more."},
	}
	for _, n := range s.Nodes {
		silent := n.Silent && !j.isHeld(topology.NodeID(n.Name))
		all = append(all, weakness{silent && n.State != "down", uncertainty, ""},
			weakness{silent, absentNodes, fmt.Sprintf("Node %s does not respond, so cairn cannot check more.", n.Name)})
	}
	return slices.DeleteFunc(all, func(w weakness) bool { return !w.present })
}

// isHeld reports whether a node has drives, but none in use.
func (j *judge) isHeld(node topology.NodeID) bool {
	there := func(d topology.Drive) bool { return d.Node == node }
	return !slices.ContainsFunc(j.used, there) && slices.ContainsFunc(j.Topology.SortedDrives(), there)
}

// now returns the facts of all weaknesses.
func (j *judge) now() (f facts) {
	for _, w := range j.weaknesses() {
		f |= w.facts
	}
	return f
}

// isSure reports whether enough is known to let a particular node fail. The count of objects at risk does not say which
// of two machines lacks their shards.
func (j *judge) isSure(f facts) bool {
	risk := j.status.Redundancy.AtRisk
	return f&(uncertainty|absentNodes) == 0 && len(j.status.Groups) > 0 && (len(j.status.Nodes) != 2 || risk == nil || risk.Objects == 0)
}

// twoMachines returns the sentences for two machines of which one can fail, while the other one needs a recovery.
// Otherwise, it returns "".
func (j *judge) twoMachines(f facts, class storage.StorageClass, drives int) string {
	var names []string
	for _, n := range j.status.Nodes {
		names = append(names, j.machine(f, topology.NodeID(n.Name)))
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) != 2 || !j.isSure(f) {
		return ""
	}
	store := j.store(f, class)
	for i, primary := range names {
		if second := names[1-i]; store.After(loss.Loss{Machine: second}) == loss.Serves && store.After(loss.Loss{Machine: primary}) == loss.NeedsRecover {
			formats := []string{"Machine %s can fail.", "Machine %s, or any one drive, can fail.", "Machine %s, or any two drives, can fail."}
			const advice = " If %s fails, run 'cairn recover' on %[1]s."
			return fmt.Sprintf(formats[min(drives, 2)]+advice, second, primary)
		}
	}
	return ""
}

// onlyCopy returns a sentence that names a drive with the only copy of some metadata, or "" if there is none.
func (j *judge) onlyCopy() string {
	for _, g := range j.status.Groups {
		if len(g.Replicas) != 1 {
			continue
		}
		if d := j.drives[DriveID(j.Topology, g.Replicas[0].Drive)]; d != nil && len(j.drives) == 1 {
			return fmt.Sprintf("There is one copy: if %s fails, you need your backup.", j.name(d))
		} else if d != nil {
			return fmt.Sprintf("There is one copy of the metadata: if %s fails, you need your backup.", j.name(d))
		}
	}
	return ""
}

// sharedDisk returns a sentence about the drives of the first disk that has several, or "" if there is none.
func (j *judge) sharedDisk() string {
	onDisk, shared := map[string][]*status.Drive{}, ""
	for _, drive := range j.Topology.SortedDrives() {
		for _, disk := range j.domains.Disks(drive.ID) {
			if d := j.drives[drive.ID]; d != nil {
				if onDisk[disk] = append(onDisk[disk], d); shared == "" && len(onDisk[disk]) > 1 {
					shared = disk
				}
			}
		}
	}
	if shared == "" {
		return ""
	}
	drives := onDisk[shared]
	if a, b := drives[0], drives[1]; fileSystemOf(a) != "" && fileSystemOf(a) == fileSystemOf(b) {
		return fmt.Sprintf("%s and %s are on one file system, so they would fail together: mount the missing disk, or retire one of them.", j.name(a), j.name(b))
	}
	names, last := j.name(drives[0]), j.name(drives[len(drives)-1])
	if len(drives) > 2 {
		names += ", " + j.name(drives[1])
	}
	if len(drives) > 3 {
		last = fmt.Sprintf("%d more", len(drives)-2)
	}
	return fmt.Sprintf("%s and %s share a disk or pool, so they count as one drive.", names, last)
}

// name returns a drive as commands accept it.
func (j *judge) name(d *status.Drive) string {
	if len(j.status.Nodes) > 1 {
		return d.Node + ":" + d.Path
	}
	return d.Path
}

// oneCopyByChoice returns the sentence for a class whose level asks for no redundancy, or "" for other classes. It
// applies as soon as the level is recorded, because any object may be rewritten from then on.
func oneCopyByChoice(t *topology.Topology, class storage.StorageClass) string {
	switch t.Protection.Of(class).Mode {
	case topology.LevelNone:
		return "There is one copy of each object: if a drive fails, you need your backup."
	case topology.LevelRedundant:
		if p, err := placement.PlanFor(t.Protection, class, placement.ShardDrives(t), false); err == nil && p.Scheme.M == 0 {
			return "cairn keeps one copy and relies on your RAID."
		}
	}
	return ""
}
