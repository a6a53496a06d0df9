package overview

import (
	"strings"
	"testing"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

func TestEncryptionIsCompleteOnlyWithoutClearText(t *testing.T) {
	type state struct {
		t       *topology.Topology
		b       *NodeReport
		node    *status.EncryptingNode
		buckets map[string]bool
	}
	for want, change := range map[string]func(state){
		"; complete":                           func(state) {},
		"when cairn encrypts these files on b": func(s state) { s.node.Metadata = "" },
		"encrypting these files on b":          func(s state) { s.node.Metadata = "tables" },
		"restart b once more":                  func(s state) { s.node.Metadata = "logs" },
		"set aside on b":                       func(s state) { s.node.Metadata = "aside" },
		"uploads without encryption: 2":        func(s state) { s.node.Uploads = 2 },
		"erasing the old shards":               func(s state) { s.node.Erasing = true },
		"Node b does not respond":              func(s state) { *s.b = NodeReport{Lost: "timeout"} },
		"no longer encrypts":                   func(s state) { s.buckets["docs"] = false },
		"in progress":                          func(s state) { s.node.Ranges = nil }, // the range has no leader
		"encrypted; in progress":               func(s state) { s.b.Encrypting = nil },
		"Drive /d of node b is down":           func(s state) { s.t.Drives = downDrive() },
	} {
		node := &status.EncryptingNode{Ranges: []topology.GroupID{topology.FirstRange}, Metadata: "none"}
		a := &NodeReport{Encrypting: []status.Encrypting{{Bucket: "docs", Node: &status.EncryptingNode{Metadata: "none"}}}}
		s := state{
			t: &topology.Topology{
				Nodes:  map[topology.NodeID]topology.Node{"a": {}, "b": {}},
				Groups: map[topology.GroupID]topology.Group{topology.SystemGroup: {}, topology.FirstRange: {}},
			},
			b: &NodeReport{Encrypting: []status.Encrypting{{Bucket: "docs", Node: node}}}, node: node, buckets: map[string]bool{"docs": true},
		}
		change(s)
		e := EncryptionLeft(s.t, map[topology.NodeID]*NodeReport{"a": a, "b": s.b}, s.buckets)[0]
		text := e.String() + strings.Join(e.Left, " ")
		if !strings.Contains(text, want) || strings.Contains(text, "complete") != (want == "; complete") {
			t.Errorf("got %q, want %q, and complete only without clear text", text, want)
		}
	}
}

func downDrive() map[storage.DriveID]topology.Drive {
	var id storage.DriveID
	return map[storage.DriveID]topology.Drive{id: {Node: "b", Path: "/d", State: topology.DriveDown}}
}
