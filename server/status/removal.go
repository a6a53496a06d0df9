package status

// RemovalTarget names what is to be removed: a drive, a node or a whole zone.
type RemovalTarget struct {
	Node  string `json:"node,omitempty"`
	Drive string `json:"drive,omitempty"` // its directory as in Status, or the beginning of its ID; on Node, or, if that is empty, on the node that gets the request
	Zone  string `json:"zone,omitempty"`  // all its nodes
}

// RemovalPlan describes the consequences of a removal at this moment. It is calculated again when the removal is
// carried out.
type RemovalPlan struct {
	Who       []string `json:"who"`               // "drive b1:/mnt/disk1"
	Bytes     int64    `json:"bytes"`             // approximate number of bytes to be written on other drives
	Unknown   []string `json:"unknown,omitempty"` // drives that do not report how much data they have, which is not included
	Seconds   float64  `json:"seconds"`           // estimated duration at RepairRate
	Moved     int      `json:"moved"`             // positions in placement groups that move to another drive of the zone
	Rewritten int      `json:"rewritten"`         // placement groups that cannot continue without these drives: their data is rewritten in others
	Free      int64    `json:"free"`              // on the remaining drives
	Weaker    []string `json:"weaker,omitempty"`  // storage classes that survive fewer failures afterwards
	Risks     []string `json:"risks,omitempty"`   // what is less safe during the removal
	Refused   []string `json:"refused,omitempty"` // why the removal is rejected, each with a solution
	Final     bool     `json:"final,omitempty"`   // force does not help
	Done      bool     `json:"done,omitempty"`    // the removal had already ended; all other fields are empty
	Lost      bool     `json:"lost,omitempty"`    // it is the plan to give up lost drives: only Who, Risks, Refused and Final are set
}

// RepairRate is the number of bytes per second that plans assume.
const RepairRate = 100 << 20

// RemovalProgress describes what a drive or node still holds while it is being removed.
type RemovalProgress struct {
	Who     string  `json:"who"`               // "drive b1:/mnt/disk1"
	Places  int     `json:"places"`            // positions in placement groups that have not moved yet
	Copies  int     `json:"copies"`            // metadata replicas
	Bytes   *int64  `json:"bytes,omitempty"`   // approximate size of the shards in these positions; absent if unknown
	Seconds float64 `json:"seconds,omitempty"` // estimated time left; absent if unknown
	Why     string  `json:"why"`               // what is happening, or what prevents the removal and what to do
	Stuck   bool    `json:"stuck,omitempty"`   // it does not continue without an operator
}
