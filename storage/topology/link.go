package topology

import (
	"fmt"
	"strings"
)

// LinkState is what probes have found out about the connections that one node opens to another. The values are stored.
type LinkState uint8

// Link states.
const (
	LinkWorks        LinkState = 0
	LinkBlocked      LinkState = 1 // connections are refused, reset or ignored
	LinkStalled      LinkState = 2 // connections open, but large packets are never acknowledged
	LinkUnresponsive LinkState = 3 // connections open, and no loss is visible, but no response arrives
	LinkLossy        LinkState = 4
	LinkFlapping     LinkState = 5
	LinkInterrupted  LinkState = 6 // connections work at first, but stall or are reset before they have carried a shard
)

// Advice returns the symptom and its likely cause, as sentences without the last period.
func (s LinkState) Advice() string {
	symptom, remedy := s.Explain()
	if symptom == "" {
		return ""
	}
	return symptom + ". " + remedy
}

// Explain returns the two sentences of Advice, without their periods.
func (s LinkState) Explain() (symptom, remedy string) {
	switch s {
	case LinkBlocked:
		return "Connections do not open in time", "Check firewalls, routes, the round-trip time and --cluster-advertise"
	case LinkStalled:
		return "Connections open, but large packets are lost", "Check the MTU of the network cards, switches and tunnels"
	case LinkUnresponsive:
		return "Connections open, but no response arrives", "Check the MTU of the return path, any proxy, and whether the process hangs"
	case LinkLossy:
		return "Many packets are lost", "Check cables, switches and radio links"
	case LinkFlapping:
		return "Connections fail repeatedly for a few seconds", "Check cables, switches and tunnels"
	case LinkInterrupted:
		return "Connections open, but break during transfers", "Check firewalls and proxies that inspect or limit connections"
	}
	return "", ""
}

// LinkFault says that the connections from one node to another do not work.
type LinkFault struct {
	From  NodeID    `json:"from"`
	To    NodeID    `json:"to"`
	State LinkState `json:"state"`
}

// Touches reports whether a node is an end of the link.
func (f LinkFault) Touches(id NodeID) bool { return f.From == id || f.To == id }

// DescribeLinkFaults names the first few links that fail like the first one, and gives advice. faults is not empty.
func DescribeLinkFaults(faults []LinkFault) string {
	var names []string
	for _, f := range faults {
		if f.State == faults[0].State && len(names) < ExclusionFaultsMax {
			names = append(names, fmt.Sprintf("from %s to %s", f.From, f.To))
		}
	}
	return fmt.Sprintf("The network fails %s. %s", strings.Join(names, ", "), faults[0].State.Advice())
}

// ExclusionFaultsMax limits Exclusion.Faults.
const ExclusionFaultsMax = 4

// Exclusion keeps a node down although it runs, because its links to other nodes do not work. See package links.
type Exclusion struct {
	Faults []LinkFault // not empty
	Count  int         // of the node's exclusions in short succession, including this one
}

// LinkTraffic is what the operating system has counted on the connections that one node has opened to another.
type LinkTraffic struct {
	Bytes       int64 // acknowledged or received
	Retransmits int64 // packets
	Duplicates  int64 // retransmitted packets that had already arrived, as the receiver has reported (D-SACK)
	Broken      bool  // a connection has failed, and is not open again yet
	Interrupted bool  // an open connection was reset, or has fallen silent
	Queued      bool  // a probe has found that packets wait in a queue, so the link is full
}
