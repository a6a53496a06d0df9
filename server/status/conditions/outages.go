package conditions

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// An outage is a drive, node or link that does not work. Its warning has three parts: what broke, whether the data is
// safe, and what to do. Outages of the same kind share one warning, and hide the rows that are marked as Consequence.

// safety returns the sentence that says whether the data is safe.
func safety(s *status.Status) string {
	p := s.Protection
	switch {
	case lacksMajority(s):
		return "The store cannot serve requests"
	case s.Redundancy.LostObjects > 0 && s.Redundancy.DoubtOfLoss == "":
		return "Some objects are lost"
	case s.Redundancy.LostObjects > 0 || s.Redundancy.Unreadable > 0:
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
			if r.Voter && r.State != status.ReplicaNotReached && r.State != status.ReplicaStopped {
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
		row, known := situations()[is.Kind]
		if !known {
			f.title, f.text = "Drive %s "+v.dated("does not work", "has not worked %s", f.since), sentence(d.Trouble)
			return
		}
		f.title, f.text = "Drive %s "+v.stateOf(row.one, is, f.since), safety(v.Status)+". "+remedyOf(v.Status, row.one, "it is")
		if d.Replaceable && rebuildable(v.Status) {
			f.steps = []status.Step{{"drive", "replace", f.subject}}
			f.text = fmt.Sprintf("%s. %s. If it is lost, run %s", safety(v.Status), row.one.remedy, quoted(f.steps[0]))
		}
	})(v)
	alike := map[topology.Situation][]*found{}
	for i, d := range drives {
		is := situationOf(d)
		_, known := situations()[is.Kind]
		if known && all[i].steps == nil {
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
func (v *View) shareWarning(is topology.Situation, drives []*found) {
	var names []string
	var since *time.Time
	for _, f := range drives {
		names, since = append(names, f.subject), earliest(since, f.since)
	}
	words := situations()[is.Kind].several
	warning := fmt.Sprintf("Drives %s %s. %s. %s", list(names, namesMax), v.stateOf(words, is, since), safety(v.Status),
		remedyOf(v.Status, words, "they are"))
	for _, f := range drives {
		f.warning = warning
	}
}

func situationOf(d *status.Drive) topology.Situation {
	if d.Situation == "" && d.Trouble == "" {
		return topology.Situation{Kind: topology.SituationOpening}
	}
	return topology.Situation{Kind: topology.SituationKind(d.Situation), Reason: d.Reason}
}

func (v *View) stateOf(words driveWords, is topology.Situation, since *time.Time) string {
	if since == nil || words.dated == "" {
		return withReason(words.state, is)
	}
	return withReason(fmt.Sprintf(words.dated, v.since(*since), v.at(*since)), is)
}

// remedyOf returns what to do. It offers a new disk only if the other drives can rebuild the data. subject is "it is" or
// "they are".
func remedyOf(s *status.Status, words driveWords, subject string) string {
	switch {
	case len(s.Drives) == 1:
		return words.remedy + ". If it is lost, you need your backup"
	case lacksMajority(s):
		return fmt.Sprintf("%s. If %s lost, run 'cairn recover'", words.remedy, subject)
	case rebuildable(s):
		return words.remedy + words.rebuild
	}
	return words.remedy
}

// down reports whether a node is unreachable or down.
func down(n *status.Node) bool { return n.State != "active" || n.Silent }

const (
	restartAdvice  = "Start it, or repair its network"
	replaceAdvice  = "If it is lost, start an empty machine with its name and a new join token, or remove it"
	nodeAwayAdvice = restartAdvice + ". " + replaceAdvice
)

// awayWords has the words for nodes that do not respond.
type awayWords struct {
	noun, state, dated                       string
	restart, moved, recover, replace, manual string
}

func awayWordsFor(nodes int) awayWords {
	if nodes == 1 {
		return awayWords{
			noun: "Node", state: "does not respond", dated: "has not responded %s",
			restart: restartAdvice,
			moved:   "If it has moved, restart this node with --join NEW:PORT",
			recover: "If it is lost, run 'cairn recover'",
			replace: replaceAdvice,
			manual:  "If it is lost, see docs/start/failed-node.md",
		}
	}
	return awayWords{
		noun: "Nodes", state: "do not respond", dated: "have not responded %s",
		restart: "Start them, or repair their network",
		moved:   "If they have moved, restart this node with --join NEW:PORT",
		recover: "If they are lost, run 'cairn recover'",
		replace: "If they are lost, start empty machines with their names and new join tokens", // there is no room for their removal
		manual:  "If they are lost, see docs/start/failed-node.md",
	}
}

// hasTrouble reports whether a node reports a condition about a node, which may be itself.
func hasTrouble(s *status.Status, name, node string) bool {
	return slices.ContainsFunc(s.Troubles, func(t status.Trouble) bool {
		return t.Name == name && (t.Subject == node || (t.Subject == "" && t.Node == node))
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
	s := v.Status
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
	words := awayWordsFor(len(nodes))
	title, text = words.noun, words.restart
	if alone {
		text += ". " + words.moved
		if lacksMajority(s) {
			text += ". " + words.recover
		}
		return fmt.Sprintf("%s %s %s", title, list(names, addressesMax), words.state), "This node cannot serve requests. " + text
	}
	if zone := wholeZone(s, nodes); zone != "" {
		title = fmt.Sprintf("Zone %s is down: nodes", zone)
	}
	if rebuildable(s) {
		text += ". " + words.replace
	} else if len(s.Redundancy.Unconfirmed) > 0 {
		text += ". " + words.manual
	}
	return fmt.Sprintf("%s %s %s", title, list(names, namesMax), v.dated(words.state, words.dated, since)), safety(s) + ". " + text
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

// linksFailing returns a function that finds a condition of links.
func linksFailing(name string) func(*View) []found {
	return func(v *View) (all []found) {
		for _, t := range v.Status.Troubles {
			if t.Name != name {
				continue
			}
			safe := safety(v.Status)
			if name == "link-failing" {
				safe = "Writes can fail"
			} else if t.Node == v.Status.Node {
				safe = "Clients must use the other nodes"
			}
			symptom, advice := describeLink(t.Link)
			all = append(all, found{subject: t.Node, outage: true, text: symptom + ". " + safe + ". " + advice})
		}
		return all
	}
}

// LinkText returns the symptom of a faulty link, and then the advice.
func LinkText(l *status.FaultyLink) string {
	symptom, advice := describeLink(l)
	return symptom + ". " + advice
}

// describeLink names the address that cannot be connected to, because its node may no longer have it.
func describeLink(l *status.FaultyLink) (symptom, advice string) {
	symptom, advice = l.State.Explain()
	symptom += fmt.Sprintf(" from %s to %s", l.From, l.To)
	if l.State == topology.LinkBlocked && len(l.Addresses) > 0 {
		symptom += " (" + strings.Join(l.Addresses, " or ") + ")"
		advice = "Check firewalls and routes. If it has moved, correct its --cluster-advertise"
	}
	return symptom, advice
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
	return ofDrives(func(d *status.Drive) bool { return len(d.Slowness) > 0 && !d.Fails() }, func(d *status.Drive, f *found) {
		f.since, f.title = d.SlowSince, "Drive %s "+v.dated("", "has been slow %s", d.SlowSince)
		f.text = fmt.Sprintf("%s. It keeps its data. Check its cable and health (smartctl -a). If it stays slow, %s",
			sentence(slownessText(d.Slowness[0])), offerRetirement(d, f))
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
