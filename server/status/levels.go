package status

// Outcome is what a protection level gives on some drives, when they all work and all data is where it belongs.
type Outcome struct {
	Level       string     `json:"level"`        // as 'cairn protect' accepts it; empty if none was chosen since the upgrade
	UsableBytes int64      `json:"usable_bytes"` // of large objects, including those that are stored
	UnusedBytes int64      `json:"unused_bytes"` // of the drives; data there would have less protection
	Layers      []Layer    `json:"layers"`       // the widest scheme first
	Protection  Protection `json:"protection"`

	ShardsSurviveMore bool `json:"shards_survive_more,omitempty"` // the voters of the metadata limit Protection
}

// Layer is the part of the usable space that has one scheme.
type Layer struct {
	Scheme      string `json:"scheme"` // "4+2"
	UsableBytes int64  `json:"usable_bytes"`
}

// ProtectRequest asks for the protection levels, or for a change of one.
type ProtectRequest struct {
	Level string // empty: only show the levels
	Class string // empty: the store
	Plan  bool   // change nothing
	Lower bool   // the operator has confirmed that data may survive less than before
}

// Levels is the protection levels that a store has recorded.
type Levels struct {
	Store      string       `json:"store"` // empty if none was chosen since the upgrade
	Exceptions []ClassLevel `json:"exceptions,omitempty"`
}

// ClassLevel is the level of storage classes that share their placement groups.
type ClassLevel struct {
	Classes []string `json:"classes"`
	Level   string   `json:"level"`
}

// Level is what status says about the protection levels.
type Level struct {
	Levels
	Schemes []string `json:"schemes"`         // of large STANDARD objects, the widest first
	Unmet   string   `json:"unmet,omitempty"` // why the drives do not give a level that an operator has chosen
	Held    string   `json:"held,omitempty"`  // the change of the layout that waits for an operator, with advice
	Hint    string   `json:"hint,omitempty"`  // for a store without a level: what the automatic one would improve
}

// ProtectPlan is the response to a ProtectRequest.
type ProtectPlan struct {
	Levels       Levels    `json:"levels"`                 // before the change
	Classes      []string  `json:"classes"`                // that the outcomes describe
	StoredBytes  int64     `json:"stored_bytes"`           // in all classes, without parity and copies
	Before       *Outcome  `json:"before,omitempty"`       // absent if the sizes of the drives are unknown
	After        *Outcome  `json:"after,omitempty"`        // absent without a level, or if the drives cannot give it
	Alternatives []Outcome `json:"alternatives,omitempty"` // only without a level: all that the drives can give
	RewriteBytes int64     `json:"rewrite_bytes"`          // of StoredBytes; an estimate
	Lowered      []string  `json:"lowered,omitempty"`      // classes whose shards survive less afterwards
	Refused      string    `json:"refused,omitempty"`      // why the level cannot be set now
	Changed      bool      `json:"changed"`                // the level was recorded, and it differs from the previous one
}
