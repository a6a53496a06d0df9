package admin

import (
	"net/http"
	"strings"
)

// newNodeHeader contains a NewNode, in the responses of a server that is starting.
const newNodeHeader = "Cairn-New-Node"

// NewNode is a server that has checked its data directory and drives, belongs to no cluster, and is not joining or
// creating one. Its fields contain no spaces.
type NewNode struct {
	Name    string
	Process string // random, to distinguish processes with the same name
	Peers   string // a digest of its --peers
}

func (n NewNode) encode() string { return n.Name + " " + n.Process + " " + n.Peers }

func parseNewNode(h http.Header) *NewNode {
	fields := strings.SplitN(h.Get(newNodeHeader), " ", 3)
	if len(fields) != 3 {
		return nil
	}
	return &NewNode{Name: fields[0], Process: fields[1], Peers: fields[2]}
}
