package status

// Load is the load on the metadata of objects in the last five seconds.
type Load struct {
	Ranges []RangeLoad `json:"ranges"`          // in the order of their keys; without those whose leader does not report
	Nodes  []NodeLoad  `json:"nodes,omitempty"` // of a cluster, by zone and name

	// The node that reports the status has served this many requests as a leader since its start.
	Writes uint64 `json:"writes_total"`
	Reads  uint64 `json:"reads_total"`
}

// RangeLoad is the load of one range.
type RangeLoad struct {
	Group  uint64  `json:"group"`
	Leader string  `json:"leader,omitempty"` // node; absent in a single-node store
	Writes float64 `json:"writes_per_second"`
	Reads  float64 `json:"reads_per_second"`
}

// NodeLoad is the work of one node for all ranges.
type NodeLoad struct {
	Node    string  `json:"node"`
	Zone    string  `json:"zone"`
	Leads   int     `json:"leads"`              // number of ranges
	Writes  float64 `json:"writes_per_second"`  // as a leader
	Reads   float64 `json:"reads_per_second"`   // likewise
	Applied float64 `json:"applied_per_second"` // writes that its replicas apply, as leaders or followers
}
