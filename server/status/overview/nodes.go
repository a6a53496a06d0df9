package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// Nodes returns the status of all nodes of a cluster. unsure: recorded states may be outdated.
func Nodes(t *topology.Topology, reports map[topology.NodeID]*NodeReport, unsure bool) (out []status.Node) {
	for id, n := range t.Nodes {
		if n.State == topology.NodeRemoved {
			continue
		}
		row := status.Node{Name: string(id), Zone: string(n.Zone), State: n.State.String(), Addresses: n.Addresses, Version: n.Version}
		if l := reports[id]; l != nil {
			row.Trouble, row.NotReady, row.Format = l.NotReady, l.NotReady, uint32(l.Format)
			row.Assembly, row.Process, row.NotReadyCause = l.Assembly, l.Process, l.NotReadyCause
			if l.Lost != "" {
				row.Trouble, row.Format, row.Silent = "no answer: "+l.Lost, 0, true
				if unsure || n.State == topology.NodeActive {
					row.State = status.Unknown
				}
			}
		}
		row.Leaving = n.Leaving
		if n.DownSinceMS != 0 && row.State != status.Unknown {
			since := time.UnixMilli(n.DownSinceMS).UTC()
			row.DownSince = &since
		}
		out = append(out, row)
	}
	slices.SortFunc(out, func(a, b status.Node) int { return strings.Compare(a.Zone+"\x00"+a.Name, b.Zone+"\x00"+b.Name) })
	return out
}

// AddClocks adds the nodes whose clocks are wrong.
func AddClocks(reports map[topology.NodeID]*NodeReport, s *status.Status) {
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		report := reports[id]
		if report.Clock != "" {
			s.Clocks = append(s.Clocks, fmt.Sprintf("node %s: %s", id, report.Clock))
			s.WrongClocks = append(s.WrongClocks, status.NodeClock{Node: string(id), Fault: report.ClockFault, Text: report.Clock})
		}
	}
}

// NodesWithOtherRoot returns the nodes whose root credentials differ from those of most nodes.
func NodesWithOtherRoot(reports map[topology.NodeID]*NodeReport) (all []status.Trouble) {
	count, usual := map[string]int{}, ""
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if root := reports[id].Root; root != "" {
			if count[root]++; count[root] > count[usual] {
				usual = root
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if root := reports[id].Root; root != "" && root != usual {
			all = append(all, status.Trouble{Name: "credentials", Node: string(id)})
		}
	}
	return all
}

// Encrypting sums up what the nodes report.
func Encrypting(reports map[topology.NodeID]*NodeReport) []status.Encrypting {
	var all []status.Encrypting
	for _, l := range reports {
		all = append(all, l.Encrypting...)
	}
	return status.SumEncrypting(all)
}

// AddCertificates adds the certificates of all nodes, the progress of a CA replacement, and what to do about nodes that
// it waits for.
func AddCertificates(t *topology.Topology, reports map[topology.NodeID]*NodeReport, s *status.Status) {
	for _, l := range reports {
		s.Certificates = append(s.Certificates, l.Certificates...)
	}
	slices.SortFunc(s.Certificates, func(a, b status.Certificate) int {
		return cmp.Or(strings.Compare(a.Of, b.Of), strings.Compare(a.Node, b.Node), -a.NotAfter.Compare(b.NotAfter))
	})
	// All nodes report the certificate of the CA. While the CA is being replaced, the new one is kept.
	s.Certificates = slices.CompactFunc(s.Certificates, func(a, b status.Certificate) bool { return a.Of == b.Of && a.Node == b.Node })
	a := t.Authority
	if a == nil || len(a.Before) == 0 {
		return
	}
	s.NewAuthority = "the old one is removed shortly"
	if n := len(a.Waiting); n > 0 {
		s.NewAuthority = fmt.Sprintf("%d of %d nodes have no certificate of it yet", n, len(t.SortedNodes()))
	}
	if a.OnlyRenews {
		for _, id := range a.Waiting {
			s.Warnings = append(s.Warnings, fmt.Sprintf("node %s was down when the cluster got its new certificate authority, and the old one is kept for it: start the node, or remove it ('cairn cluster leave %s')", id, id))
		}
	}
}

// Queues returns the events that wait on this node, and adds what the other nodes know about failures and losses, so
// that every node warns of them.
func Queues(s *status.Status, reports map[topology.NodeID]*NodeReport, now time.Time) []status.EventLoad {
	all := slices.Clone(s.Events)
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		for _, w := range reports[id].Events {
			i := slices.IndexFunc(all, func(o status.EventLoad) bool { return o.Target == w.Target })
			if i < 0 {
				i, all = len(all), append(all, status.EventLoad{Target: w.Target})
			}
			q := &all[i]
			if w.Oldest != nil && string(id) != s.Node && now.Sub(w.Oldest.Time).Seconds() > q.OldestSeconds {
				q.Oldest, q.OldestSeconds = w.Oldest, now.Sub(w.Oldest.Time).Seconds()
			}
			q.DropReason = cmp.Or(q.DropReason, w.DropReason)
		}
	}
	return all
}
