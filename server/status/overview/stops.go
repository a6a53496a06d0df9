package overview

import (
	"cmp"
	"slices"
	"strings"

	"cairn/cluster/plan/loss"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// repairable are the facts that end when all drives work and the repairs are done.
const repairable = failures | missingShards | lateUploads

// addStops says for each node that it may stop, what to wait for, or what its stop interrupts even after all repairs.
func (j *judge) addStops(now facts) {
	store, doubt := j.store(now, storage.Standard), j.doubt(now)
	for i := range j.status.Nodes {
		n := &j.status.Nodes[i]
		n.MayStop, n.MayStopIfAwake, n.StopWait, n.StopEffect = false, false, "", ""
		stop := loss.Loss{Node: topology.NodeID(n.Name)}
		switch {
		case doubt == "" && store.After(stop) == loss.Serves:
			n.MayStopIfAwake = reliesOnRestingDrives(j.status, n.Name)
			n.MayStop = !n.MayStopIfAwake
		case len(j.status.Nodes) < 2 || n.Silent || n.State == "down": // there is nothing to decide
		case doubt != "":
			n.StopWait = doubt
		default:
			n.StopWait, n.StopEffect = j.explainStop(now, stop)
		}
	}
}

// doubt returns why no stop can be judged now, or "".
func (j *judge) doubt(now facts) string {
	if j.isSure(now) && !j.UploadRepairs {
		return ""
	}
	reason := ""
	for _, w := range j.weaknesses() { // the last one is the cause of the others
		if w.facts&(uncertainty|absentNodes) != 0 {
			reason = cmp.Or(w.reason, reason)
		}
	}
	if reason == "" && len(j.status.Groups) == 0 {
		return "The state of the metadata is not known."
	}
	return cmp.Or(reason, "Some objects or uploads lack shards, which cairn is rebuilding.")
}

// explainStop returns one of status.Node.StopWait and StopEffect for a stop that interrupts something. It is the former
// while repairs can still spare any part of the store.
func (j *judge) explainStop(now facts, stop loss.Loss) (wait, effect string) {
	mustWait := false
	interrupts := func(part func(facts) loss.Store) bool {
		servesRepaired := part(now&^repairable).After(stop) == loss.Serves
		mustWait = mustWait || (servesRepaired && part(now).After(stop) != loss.Serves)
		return !servesRepaired
	}
	var classes []string
	for _, class := range j.neededClasses() {
		// Older groups are left out, so that they are not blamed on the class.
		if interrupts(func(f facts) loss.Store { return j.data(f&^(otherClasses|shortfall|olderGroups), class) }) {
			classes = append(classes, string(class))
		}
	}
	metadata := interrupts(func(f facts) loss.Store { return slices.Concat(j.metadata(f, j.status.Groups...), j.secrets(f)) })
	anything := interrupts(func(f facts) loss.Store { return j.store(f, storage.Standard) })
	switch {
	case mustWait || !anything:
		return "Other nodes have failed drives, or are not up to date yet.", ""
	case metadata:
		return "", "The store is unavailable while it is stopped, because the other nodes have too few copies of the metadata."
	case len(classes) > 0:
		return "", "Objects in " + strings.Join(classes, " and ") + " are unreadable while it is stopped."
	}
	return "", "Objects that are not yet rewritten for the current drives are unreadable while it is stopped."
}

// neededClasses returns the classes that have objects, or may get some at any time.
func (j *judge) neededClasses() []storage.StorageClass {
	classes := append([]storage.StorageClass{storage.Standard}, j.Shortfall.Classes...)
	for _, pg := range j.Topology.PGs {
		if class := placement.SameTarget(pg.Class); j.inUse(class) {
			classes = append(classes, class)
		}
	}
	slices.Sort(classes)
	return slices.Compact(classes)
}
