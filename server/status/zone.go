package status

// ZoneChange is a request to change the zone of a node, or of a drive of a single-node store.
type ZoneChange struct {
	Node  string // either this
	Drive string // or this, as in RemovalTarget
	Zone  string
	Plan  bool // change nothing
	Lower bool // the operator accepts less protection
}

// ZonePlan is the effect of a ZoneChange.
type ZonePlan struct {
	Who  string `json:"who"` // "node b1" or "drive /mnt/disk1"
	From string `json:"from"`
	To   string `json:"to"`

	Now         Protection `json:"now"`
	Immediately Protection `json:"immediately"` // with the new zone, before any data or metadata has moved
	Finally     Protection `json:"finally"`     // after the rewrite
	Lowers      bool       `json:"lowers"`      // some failure that is survived now is not survived at one of these times

	Lowered []string `json:"lowered,omitempty"` // the classes to which Lowers applies

	UsableBytesNow     int64 `json:"usable_bytes_now"` // for STANDARD, including what is stored
	UsableBytesFinally int64 `json:"usable_bytes_finally"`

	RewriteBytes int64  `json:"rewrite_bytes"` // as users count them; an estimate
	Refused      string `json:"refused,omitempty"`
}
