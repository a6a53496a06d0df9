package conditions

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller/situation"
	"cairn/server/status"
)

// An outage is a drive, node or link that does not work. Its warning has three parts: what broke, whether the data is
// safe, and what to do. Outages of the same kind share one warning, and hide the rows that are marked as Consequence.

// safety returns the sentence that says whether the data is safe.
func safety(s *status.Status) string {
	p := s.Protection
	switch {
	case lacksMajority(s):
		return "The store cannot serve requests"
	case s.Redundancy.LostObjects > 0:
		return "Some objects are lost"
	case s.Redundancy.Unreadable > 0:
		return "Some objects cannot be read"
	case len(s.Redundancy.Unconfirmed) > 0:
		return "Some objects may be lost, because cairn had found damage before"
	case p == nil || !p.Readable:
		return "cairn cannot tell yet whether all objects are readable"
	case p.Simulated:
		return "All objects are readable"
	case p.Drives == 0:
		return "All objects are readable, but no other drive may fail"
	case p.Drives == 1:
		return "All objects are readable, and one more drive can fail"
	}
	return "All objects are readable, and two more drives can fail"
}

// lacksMajority reports whether a part of the metadata has no leader, and too few voters to elect one.
func lacksMajority(s *status.Status) bool {
	return slices.ContainsFunc(s.Groups, func(g status.Group) bool {
		running := 0
		for _, r := range g.Replicas {
			if r.Voter && r.State != "not reached" && r.State != "stopped" {
				running++
			}
		}
		return g.Leader == "" && 2*running <= g.Voters
	})
}

// rebuildable reports whether all data can be rebuilt without the drives and nodes that are down.
func rebuildable(s *status.Status) bool { return s.Protection != nil && s.Protection.Readable }

// drivesFailing finds the drives that are out of use.
func drivesFailing(v *View) []found {
	var drives []*status.Drive
	all := ofDrives(func(d *status.Drive) bool { return d.Fails() && !d.Retired }, func(d *status.Drive, f *found) {
		drives, f.outage = append(drives, d), true
		if d.Fault != "" { // otherwise, its node has returned, and the drive will soon
			f.since = d.DownSince
		}
		is := situationOf(d)
		if !is.Known() {
			f.title, f.text = "Drive %s "+v.dated("does not work", "has not worked %s", f.since), sentence(d.Trouble)
			return
		}
		f.title, f.text = "Drive %s "+v.stateOf(is, f.since), safety(v.Status)+". "+remedyOf(v.Status, is)
		if d.Replaceable && rebuildable(v.Status) {
			f.steps = []status.Step{{"drive", "replace", f.subject}}
			f.text = fmt.Sprintf("%s. %s. If it is lost, run %s", safety(v.Status), is.Remedy(false), quoted(f.steps[0]))
		}
	})(v)
	alike := map[situation.Drive][]*found{}
	for i, d := range drives {
		if is := situationOf(d); is.Known() && all[i].steps == nil {
			alike[is] = append(alike[is], &all[i])
		}
	}
	for is, group := range alike {
		if len(group) > 1 {
			v.shareWarning(is, group)
		}
	}
	return all
}

// shareWarning gives one warning to several drives in the same situation.
func (v *View) shareWarning(is situation.Drive, drives []*found) {
	var names []string
	var since *time.Time
	for _, f := range drives {
		names, since = append(names, f.subject), earliest(since, f.since)
	}
	warning := fmt.Sprintf("Drives %s %s. %s. %s", list(names, namesMax), plural(v.stateOf(is, since)), safety(v.Status),
		plural(remedyOf(v.Status, is)))
	for _, f := range drives {
		f.warning = warning
	}
}

func situationOf(d *status.Drive) situation.Drive {
	if d.Situation == "" && d.Trouble == "" {
		return situation.Drive{Kind: situation.Opening}
	}
	return situation.Drive{Kind: situation.Kind(d.Situation), Reason: d.Reason}
}

func (v *View) stateOf(is situation.Drive, since *time.Time) string {
	if since == nil {
		return is.State()
	}
	return is.StateSince(v.since(*since), v.at(*since))
}

func remedyOf(s *status.Status, is situation.Drive) string {
	switch {
	case len(s.Drives) == 1:
		return is.Remedy(false) + ". If it is lost, you need your backup"
	case lacksMajority(s):
		return is.Remedy(false) + ". If it is lost, run 'cairn recover'"
	}
	return is.Remedy(rebuildable(s))
}

// down reports whether a node is unreachable or down.
func down(n *status.Node) bool { return n.State != "active" || n.Silent }

const (
	restartAdvice  = "Start it, or repair its network"
	replaceAdvice  = "If it is lost, start an empty machine with its name and a new join token"
	nodeAwayAdvice = restartAdvice + ". " + replaceAdvice + ", or remove it"
)

// hasTrouble reports whether a node reports a condition about a node, which may be itself.
func hasTrouble(s *status.Status, name, node string) bool {
	return slices.ContainsFunc(s.Troubles, func(t status.Trouble) bool {
		return t.Name == name && (t.Subject == node || t.Subject == "" && t.Node == node)
	})
}

// nodesAway finds the nodes that do not respond, and those about which another node reports why they are away.
func nodesAway(v *View) (all []found) {
	s := v.Status
	var away []*status.Node
	for i := range s.Nodes {
		switch n := &s.Nodes[i]; {
		case !down(n) || n.Leaving: // leave-stuck reports what the removal of a node is waiting for
		case n.Name == s.Node && s.Unsure != "": // it responds, and its record is outdated
		case hasTrouble(s, "node-excluded", n.Name):
		case hasTrouble(s, "node-excluded", s.Node) && n.State == status.Unknown: // its own links hide the others
		case hasTrouble(s, "second-cluster", n.Name), hasTrouble(s, "node-away", n.Name): // a restart would not help
		default:
			away = append(away, n)
		}
	}
	shared := ""
	if len(away) > 1 {
		title, text := v.describeAway(away)
		shared = title + ". " + text
	}
	for _, n := range away {
		f := found{subject: n.Name, since: n.DownSince, outage: true, warning: shared}
		f.title, f.text = v.describeAway([]*status.Node{n})
		all = append(all, f)
	}
	for _, f := range reported("node-away")(v) { // also if it is being removed, or a recovery has forgotten it
		i := slices.IndexFunc(s.Nodes, func(n status.Node) bool { return n.Name == f.subject && !n.Leaving })
		if i < 0 || down(&s.Nodes[i]) {
			if f.title = "Node %s takes no part in the store"; s.Unsure != "" { // it may well respond
				f.title = "Node %s does not work together with this node"
			}
			all = append(all, f)
		}
	}
	return all
}

// describeAway returns the warning for nodes that do not respond. A node that has moved announces its new address to
// the others, so --join is needed only by one that is alone.
func (v *View) describeAway(nodes []*status.Node) (title, text string) {
	s, limit := v.Status, namesMax
	alone := s.Unsure != "" || lacksMajority(s)
	var names []string
	var since *time.Time
	for _, n := range nodes {
		name := n.Name
		if n.Silent && len(n.Addresses) > 0 && (alone || len(nodes) == 1) {
			name += " (" + strings.Join(n.Addresses, " or ") + ")"
		}
		names, since = append(names, name), earliest(since, n.DownSince)
	}
	words := func(text string) string { return text }
	if title = "Node "; len(nodes) > 1 {
		title, words = "Nodes ", plural
	}
	if alone {
		limit, text = addressesMax, restartAdvice+". If it has moved, restart this node with --join NEW:PORT"
		if lacksMajority(s) {
			text += ". If it is lost, run 'cairn recover'"
		}
		return title + list(names, limit) + words(" does not respond"), "This node cannot serve requests. " + words(text)
	}
	if zone := wholeZone(s, nodes); zone != "" {
		title = fmt.Sprintf("Zone %s is down: nodes ", zone)
	}
	text = restartAdvice
	if rebuildable(s) {
		text = nodeAwayAdvice
	} else if len(s.Redundancy.Unconfirmed) > 0 {
		text += ". If it is lost, see docs/failures.md"
	}
	return title + list(names, limit) + words(" "+v.dated("does not respond", "has not responded %s", since)), safety(s) + ". " + words(text)
}

// wholeZone returns the zone that consists of exactly these nodes, if they are several.
func wholeZone(s *status.Status, nodes []*status.Node) string {
	zone := nodes[0].Zone
	others := slices.DeleteFunc(slices.Clone(s.Nodes), func(n status.Node) bool { return n.Zone == zone })
	mixed := slices.ContainsFunc(nodes, func(n *status.Node) bool { return n.Zone != zone })
	if len(nodes) < 2 || mixed || len(others)+len(nodes) != len(s.Nodes) {
		return ""
	}
	return zone
}

// linksFailing returns a function that finds a condition of links. Its text has the symptom, and then the advice.
func linksFailing(name string) func(*View) []found {
	return func(v *View) []found {
		all := reported(name)(v)
		for i := range all {
			symptom, advice, _ := strings.Cut(all[i].text, ". ")
			safe := safety(v.Status)
			if name == "link-failing" {
				safe = "Writes can fail"
			} else if all[i].subject == v.Status.Node {
				safe = "Clients must use the other nodes"
			}
			all[i].outage, all[i].text = true, symptom+". "+safe+". "+advice
		}
		return all
	}
}

// leaderless finds the groups without a leader. An election that can succeed is no consequence of an outage.
func leaderless(v *View) (all []found) {
	for _, g := range v.Status.Groups {
		if g.Leader == "" {
			all = append(all, found{subject: fmt.Sprint(g.ID), title: "Some metadata cannot be read or changed", text: g.Trouble,
				independent: !lacksMajority(v.Status) && v.Status.Unsure == ""})
		}
	}
	return all
}

// drivesSlow finds the drives that work, but are avoided.
func drivesSlow(v *View) []found {
	return ofDrives(func(d *status.Drive) bool { return d.SlowSince != nil && !d.Fails() }, func(d *status.Drive, f *found) {
		measured, _, _ := strings.Cut(strings.TrimPrefix(d.Trouble, "slow: "), ", ")
		f.since, f.title = d.SlowSince, "Drive %s "+v.dated("", "has been slow %s", d.SlowSince)
		f.text = fmt.Sprintf("%s. It keeps its data. Check its cable and health (smartctl -a). If it stays slow, %s",
			sentence(measured), offerRetirement(d, f))
	})(v)
}

// offerRetirement returns how to get the data off a drive, and adds the step if it would be accepted.
func offerRetirement(d *status.Drive, f *found) string {
	if !d.Retirable {
		return "add another drive, so that this one can be retired"
	}
	f.steps = []status.Step{{"drive", "retire", f.subject}}
	return "run " + quoted(f.steps[0])
}
