package conditions

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// ManyCorruptShards is the number of different corrupt shards at which a drive counts as damaging data.
const ManyCorruptShards = 8

// backlogLong is how long an event may wait for its target without a condition.
const backlogLong = 5 * time.Minute

// one returns a condition of the whole store if is is true.
func one(is bool) []found {
	if is {
		return []found{{}}
	}
	return nil
}

// reported returns a function that finds the conditions that nodes report about themselves.
func reported(name string) func(*View) []found {
	return func(v *View) (all []found) {
		for _, t := range v.Status.Troubles {
			if t.Name != name {
				continue
			}
			f := found{subject: t.Node, text: t.Text, since: t.Since}
			if t.Subject != "" {
				f.subject, f.place = t.Subject, t.Subject
			}
			if !slices.ContainsFunc(all, func(o found) bool { return o.subject == f.subject }) { // several nodes may report the same
				all = append(all, f)
			}
		}
		return all
	}
}

const lostObjectsAdvice = "'cairn status' names them. " +
	"Bring back the drives that have the missing shards, or restore the objects from a backup"

// Unconfirmed returns the alarms about damage that a node may have raised which does not respond now.
func Unconfirmed(open []status.Alarm, nodes []status.Node) (ids []string) {
	for _, a := range open {
		mayKnow := func(n status.Node) bool { return n.Silent && (n.DownSince == nil || a.Since.Before(*n.DownSince)) }
		if (a.ID == "lost-objects" || a.ID == "metadata-damaged") && slices.ContainsFunc(nodes, mayKnow) {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// unconfirmed keeps a condition, and so its alarm, while the node that may have found it does not respond.
func unconfirmed(v *View, name string) []found {
	if !slices.Contains(v.Status.Redundancy.Unconfirmed, name) {
		return nil
	}
	return []found{{text: "A node that does not respond may have the details. Bring it back or replace it, and run 'cairn verify'"}}
}

func lostObjects(v *View) []found {
	if v.Status.Redundancy.LostObjects == 0 {
		return unconfirmed(v, "lost-objects")
	}
	all := one(true)
	if doubt := v.Status.Redundancy.DoubtOfLoss; doubt != "" {
		all[0].text = "'cairn status' names them. " + doubt
	} else if v.Status.Usage.HistoryBytes > 0 {
		all[0].text = lostObjectsAdvice + ". A lost version in history counts until it ends or is purged: see 'cairn bucket purge --help'"
	}
	return all
}

func metadataDamaged(v *View) []found {
	r := &v.Status.Redundancy
	// Problems that a node reports about itself are separate conditions.
	if r.MoreFaults > 0 || slices.ContainsFunc(r.Faults, func(p status.Problem) bool { return p.Node == "" }) {
		return one(true)
	}
	return unconfirmed(v, "metadata-damaged")
}

const stoppedCopyAdvice = "cairn replaces a damaged copy automatically. If the copy needs a newer version of cairn, upgrade its node"

// StoppedReplica says where a replica of a group has stopped.
func StoppedReplica(location string) string {
	return fmt.Sprintf("Its replica on %s has stopped", location)
}

func stoppedCopies(v *View) (all []found) {
	for _, g := range v.Status.Groups {
		if g.Leader != "" && g.Trouble != "" {
			independent := slices.ContainsFunc(g.Replicas, func(r status.Replica) bool {
				return r.State == status.ReplicaStopped && !inOutage(v.Status, &r)
			})
			all = append(all, found{subject: strconv.FormatUint(g.ID, 10), title: "A copy of the metadata has stopped",
				text: StoppedReplica(g.StoppedOn) + ". " + stoppedCopyAdvice, independent: independent}) // 'cairn status --json' has the error
		}
	}
	return all
}

// inOutage reports whether the state of a replica's own drive or node explains its trouble.
func inOutage(s *status.Status, r *status.Replica) bool {
	return hasTrouble(s, "node-excluded", r.Node) ||
		slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.ID == r.Drive && d.Fails() })
}

// votersBehind finds the nodes with a voter that is catching up, while the store survives less than it should. Of two
// nodes, each is the mirror of the other, even without a voter.
func votersBehind(v *View) (all []found) {
	p, mirror := v.Status.Protection, len(v.Status.Nodes) == 2
	if p == nil || p.Tolerance == p.Planned && !mirror {
		return nil
	}
	for _, g := range v.Status.Groups {
		for _, r := range g.Replicas {
			if (!r.Voter && !mirror) || r.State != status.ReplicaCatchingUp {
				continue
			}
			f := found{subject: r.Node, independent: !inOutage(v.Status, &r)}
			if i := slices.IndexFunc(v.Status.Drives, func(d status.Drive) bool { return d.ID == r.Drive && isFull(&d) }); i >= 0 && f.independent {
				f.cause = fullCause(v, &v.Status.Drives[i]) // it gets no entries until the drive has space
			}
			f.alarmOnly = slices.ContainsFunc(v.Status.Drives, func(d status.Drive) bool { return d.ID == r.Drive && d.SlowSince != nil })
			if i := slices.IndexFunc(all, func(o found) bool { return o.subject == r.Node }); i < 0 {
				all = append(all, f)
			} else if f.independent && f.cause == "" && !f.alarmOnly { // another replica of the node must not hide it
				all[i] = f
			}
		}
	}
	return all
}

const lateCheckAdvice = "Damage can stay unnoticed until the check ends. Bring back or replace drives that are down or slow. If clients keep the drives busy, add drives"

// lateChecks returns one condition for all walks and nodes, because they usually have the same cause.
func lateChecks(v *View) []found {
	late := slices.DeleteFunc(slices.Clone(v.Status.Redundancy.Walks), func(w status.Walk) bool { return !w.Late })
	if len(late) == 0 {
		return nil
	}
	oldest := slices.MinFunc(late, func(a, b status.Walk) int { return a.Began.Compare(b.Began) })
	return []found{{text: "The " + oldest.Progress() + ". " + lateCheckAdvice}}
}

func repairStuck(v *View) []found {
	s := v.Status
	if s.Redundancy.Repairing == "" {
		return nil
	}
	do := "'cairn verify --repair' tries again, and lists the objects that you must restore from a backup or delete"
	full := slices.IndexFunc(s.Drives, func(d status.Drive) bool { return d.State == "active" && isFull(&d) })
	switch {
	case slices.ContainsFunc(s.Troubles, func(t status.Trouble) bool { return t.Name == "node-excluded" || t.Name == "link-failing" }):
		do = "Repair the network first: 'cairn status' names the links that fail"
	case slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.State == "down" }):
		do = "Bring back or replace the drives that 'cairn status' shows as down"
	case len(s.Removals) > 0 && s.Redundancy.LostObjects == 0 && s.Redundancy.DamagedShards == 0:
		do = "No object is known to be damaged, but a removal cannot move its data. Add drives, or repeat its command with --cancel"
	case full >= 0 && s.Redundancy.LostObjects == 0:
		do = fmt.Sprintf("No object is known to be lost. Free space on drive %s, or retire it", drivePlace(&s.Drives[full]))
	}
	f := found{text: do + ". The status with --all shows the error", independent: s.Redundancy.DamagedShards > 0}
	if s.Redundancy.LostObjects > 0 {
		f.cause = "lost-objects"
	} else if full >= 0 && !f.independent {
		f.cause = fullCause(v, &s.Drives[full])
	}
	return []found{f}
}

func zoneRule(v *View) []found {
	const removing = "New data cannot use the nodes or drives that you are removing. This ends when they have been removed"
	switch s := v.Status; {
	case len(s.Proof.Violations) == 0:
		return nil
	case len(s.Removals) == 0:
		return one(true)
	case s.Paused:
		return []found{{text: removing + ", but data movement is paused: run 'cairn cluster resume'"}}
	}
	return []found{{text: removing + ": 'cairn status' shows the progress"}}
}

func keysUnsaved(v *View) (all []found) {
	if v.Status.Keys == nil {
		return nil
	}
	for _, r := range v.Status.Keys.Risks {
		all = append(all, found{subject: r.ID, place: r.Failure, text: fmt.Sprintf("Without it, cairn cannot read %s: %s", r.Loses, r.Do),
			independent: r.ID != "data-directory"}) // that risk means that too few drives with shares work
	}
	return all
}

func notReady(v *View) (all []found) {
	s := v.Status
	explained := func(node string) bool { // by a condition with more details
		return slices.ContainsFunc(s.Troubles, func(t status.Trouble) bool { return t.Node == node && t.Name == "keys-missing" }) ||
			hasTrouble(s, "second-cluster", node) || slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" })
	}
	if len(s.Nodes) == 0 {
		if s.Ready || s.NotReady == "" || explained(s.Node) {
			return nil
		}
		return []found{{subject: s.Node, text: s.NotReady, independent: s.NotReadyCause != status.TooFewDrives}}
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; !down(n) && n.NotReady != "" && !explained(n.Name) {
			all = append(all, found{subject: n.Name, text: n.NotReady, independent: n.NotReadyCause != status.TooFewDrives})
		}
	}
	return all
}

// drivePlace returns the name of a drive as commands accept it.
func drivePlace(d *status.Drive) string {
	if d.Node == "" || d.Node == onlyNode || strings.HasPrefix(d.Path, d.Node+":") {
		return d.Path
	}
	return d.Node + ":" + d.Path
}

// ofDrives returns a function that finds drives of reachable nodes. One that reports an old image is reachable, even if
// it is recorded as down.
func ofDrives(is func(*status.Drive) bool, more func(*status.Drive, *found)) func(*View) []found {
	return func(v *View) (all []found) {
		away := map[string]bool{}
		for i := range v.Status.Nodes {
			away[v.Status.Nodes[i].Name] = down(&v.Status.Nodes[i])
		}
		for i := range v.Status.Drives {
			d := &v.Status.Drives[i]
			if away[d.Node] && !d.OldImage || d.State == "removed" || !is(d) {
				continue
			}
			f := found{subject: drivePlace(d)}
			if more != nil {
				more(d, &f)
			}
			all = append(all, f)
		}
		return all
	}
}

func drivesCorrupt(v *View) []found {
	used := 0
	for i := range v.Status.Drives {
		if v.Status.Drives[i].State == "active" {
			used++
		}
	}
	return ofDrives(func(d *status.Drive) bool { return d.CorruptShards >= ManyCorruptShards && !d.Fails() }, func(d *status.Drive, f *found) {
		f.text = "cairn rebuilds the damaged shards, but the disk must be replaced: " + offerRetirement(d, f)
		if used == 1 {
			f.text = fmt.Sprintf(
				"It is the only drive of the store, so cairn cannot rebuild the damaged objects: restore them from a backup, "+
					"or delete them. Add another drive. Then 'cairn drive retire %s' moves the data there",
				topology.ShellArgument(f.subject),
			)
		}
	})(v)
}

func disksFailing(v *View) []found {
	return ofDrives(func(d *status.Drive) bool { return d.FailingDisk() != "" }, func(d *status.Drive, f *found) {
		f.text = "Replace the disk soon. Unless it is part of a RAID, first " + offerRetirement(d, f)
	})(v)
}

// ShouldRetire reports whether a condition advises retiring a drive, if status.Drive.Retirable allows that.
func ShouldRetire(d *status.Drive) bool {
	return d.State == "active" && !d.Fails() && (d.SlowSince != nil || d.CorruptShards >= ManyCorruptShards || d.FailingDisk() != "")
}

func drivesRetired(v *View) []found {
	return ofDrives(func(d *status.Drive) bool { return d.Retired }, func(d *status.Drive, f *found) {
		replace := status.Step{"drive", "replace", d.Node + ":" + d.Path}
		f.text = "If the configuration lists it, remove it there. The next restart then ends this notice. " +
			"Keep its data until 'cairn verify' passes. To create a new drive there instead, run " + quoted(replace)
	})(v)
}

func drivesRolledBack(v *View) []found {
	return ofDrives(func(d *status.Drive) bool { return d.RolledBack != nil && !d.Fails() }, func(d *status.Drive, f *found) {
		if f.since = d.RolledBack; !d.CatchingUp {
			f.severity, f.text = status.Notice, "It has caught up with the other drives. Unless you restored a snapshot, "+
				"or it has rejoined after a recovery, check whether its disk or virtual machine loses writes"
		}
		if len(v.Status.Drives) == 1 {
			f.text = "It is the only drive of the store, so cairn cannot rebuild that data. Run 'cairn verify' to list the damaged objects"
		}
	})(v)
}

func room(v *View) []found {
	r := v.Status.Forecast
	if r == nil || r.Until.Sub(v.Now) >= time.Duration(v.CapacityDays)*24*time.Hour {
		return nil
	}
	f := found{title: "The drives will be full about " + r.Until.Format(time.DateOnly), text: fmt.Sprintf("Clients write %s a day to zone %s: add drives there, or delete objects", status.Bytes(r.PerDay), r.Zone)}
	if r.Medium != "" {
		f.text = fmt.Sprintf("The %s drives of zone %s gain %s a day: add such drives there, delete objects, or move them to another class", r.Medium, r.Zone, status.Bytes(r.PerDay))
	}
	f.text = status.WithHistoryAdvice(f.text, v.Status.Usage.HistoryBytes)
	if full := zonesFull(v); len(full) > 0 && full[0].subject == "" {
		f.cause = "zone-full"
	}
	if r.Until.Sub(v.Now) < 2*24*time.Hour {
		f.severity = status.Critical
	}
	return []found{f}
}

func events(v *View) (all []found) {
	targets, workers := v.eventLoads(), []status.EventWorker(nil)
	if v.Events != nil {
		workers = v.Events.Workers
	}
	for _, t := range targets {
		if v.Events != nil && t.Kind == "" || !t.Held && t.OldestSeconds < backlogLong.Seconds() {
			continue
		}
		f := found{subject: t.Target, text: t.Delay()}
		if t.Oldest != nil {
			f.text += ". Repair the receiver. The events are kept, and 'cairn events status' counts them"
		}
		if t.Slow {
			f.title = "Events for %s are delivered late"
		}
		i := slices.IndexFunc(workers, func(w status.EventWorker) bool { return w.Target == t.Target && w.Error != "" })
		if i >= 0 && f.text == "" {
			f.text = workers[i].Error
		}
		if t.Held {
			why := f.text
			if why == "" {
				why = "'cairn events status' shows the reason"
			}
			if t.DeadKept > 0 {
				why += fmt.Sprintf(". Its dead letters take room in the queue: 'cairn events dead %s' shows their errors", t.Target)
			}
			f.severity, f.text = status.Critical, "The queue of the target is full, and writes that would add an event fail. "+why
		}
		all = append(all, f)
	}
	return all
}

func (v *View) eventLoads() []status.EventLoad {
	if v.Events != nil {
		return v.Events.Targets
	}
	return v.Queues
}

func deadLetters(v *View) (all []found) {
	for _, t := range v.eventLoads() {
		if t.DeadKept > 0 {
			all = append(all, found{subject: t.Target})
		}
	}
	return all
}

func droppedEvents(v *View) (all []found) {
	for _, t := range v.eventLoads() {
		if t.DropReason != "" {
			text := fmt.Sprintf("They were dropped because %s. 'cairn events status' counts them for each bucket", t.DropReason)
			all = append(all, found{subject: t.Target, text: text})
		}
	}
	return all
}

func leavesStuck(v *View) (all []found) {
	for _, l := range v.Status.Removals {
		if l.Stuck {
			all = append(all, found{subject: l.Who, text: l.Why})
		}
	}
	return all
}

func layoutHeld(v *View) []found {
	if l := v.Status.Level; l != nil && l.Held != "" {
		return []found{{text: l.Held}}
	}
	return nil
}

func levelUnmet(v *View) []found {
	if l := v.Status.Level; l != nil && l.Unmet != "" {
		return []found{{text: fmt.Sprintf("Objects get less protection, because %s. Add them, or choose another level: 'cairn protect' lists those that are possible", l.Unmet)}}
	}
	return nil
}

// classesShort finds a cluster that depends on single machines. A store on one machine is as its operator chose it.
func classesShort(v *View) []found {
	s := v.Status
	if l := s.Level; l != nil && (l.Store == string(topology.LevelNone) || strings.HasPrefix(l.Store, string(topology.LevelDrives))) {
		return nil // the operator has chosen a level that ignores machines
	}
	if len(s.Nodes) == 2 {
		return nil // two machines can do no better, and the line "protection" says which one must not fail
	}
	if len(s.Nodes) < 2 || s.Protection == nil || s.Protection.Planned.Node || len(s.Zones) >= 3 {
		return nil
	}
	return []found{{subject: "STANDARD"}}
}

// ofAssignedClasses returns a function that finds storage classes among those that are assigned to a medium.
func ofAssignedClasses(is func(status.ClassMedium) bool) func(*View) []found {
	return func(v *View) (all []found) {
		if v.Status.Media == nil {
			return nil
		}
		for _, c := range v.Status.Media.Classes {
			if c.Medium != status.AnyMedium && is(c) {
				all = append(all, found{subject: c.Class})
			}
		}
		return all
	}
}

// metadataSetAside reports each directory, so that an acknowledged alarm does not hide the next one.
func metadataSetAside(v *View) (all []found) {
	for _, a := range v.Status.SetAside {
		if a.Reason == "outdated" {
			all = append(all, found{subject: strings.TrimPrefix(a.Node+":"+a.Path, ":")})
		}
	}
	return all
}
