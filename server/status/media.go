package status

import "slices"

// AnyMedium is the medium of a storage class that uses all drives.
const AnyMedium = "any"

// Media describes the kinds of drives in a store, and which storage classes use them.
type Media struct {
	Drives  []Medium      `json:"drives"`          // the fastest first
	Classes []ClassMedium `json:"classes"`         // those that have placement groups of their own
	Hints   []string      `json:"hints,omitempty"` // what would make the store faster, in whole sentences

	ColdProblem string `json:"cold_problem,omitempty"` // why archives cannot stay on the cold drives, with advice
}

// Medium is the drives of one kind.
type Medium struct {
	Medium     string `json:"medium"` // "meta", "ssd", "hdd" or Unknown
	Drives     int    `json:"drives"`
	BytesTotal int64  `json:"bytes_total"` // each file system counts once
	BytesFree  int64  `json:"bytes_free"`
}

// ClassMedium is where a storage class keeps its shards.
type ClassMedium struct {
	Class    string `json:"class"`
	Medium   string `json:"medium"`   // as assigned: "ssd", "hdd" or AnyMedium
	Scheme   string `json:"scheme"`   // of large objects
	Survives string `json:"survives"` // what the planned layout of their shards survives, for people
	// UsableBytes is the room for further large objects, which classes on the same drives share. It is absent if a drive
	// has not reported its space.
	UsableBytes *int64 `json:"usable_bytes,omitempty"`
	Full        bool   `json:"full,omitempty"`  // uploads to the class get 507
	Unmet       bool   `json:"unmet,omitempty"` // the medium has too few drives, so the class uses all drives
}

// FullForSomeClasses reports whether the medium of a class is full, while another class has space. m may be nil.
func (m *Media) FullForSomeClasses() bool {
	return m != nil && slices.ContainsFunc(m.Classes, func(c ClassMedium) bool { return c.Full && c.Medium != AnyMedium }) &&
		slices.ContainsFunc(m.Classes, func(c ClassMedium) bool { return !c.Full })
}

// MediaRequest asks for the media of the storage classes, or for a change.
type MediaRequest struct {
	Assign string // such as "hdd,STANDARD=ssd"; empty: only show the media
	Plan   bool   // change nothing
	Lower  bool   // the operator has confirmed that data may survive less than before
}

// MediaPlan is the response to a MediaRequest.
type MediaPlan struct {
	Before       Media         `json:"before"`
	After        []ClassMedium `json:"after,omitempty"`   // its room includes the objects that are stored
	RewriteBytes int64         `json:"rewrite_bytes"`     // an estimate, without parity and copies
	Lowered      []string      `json:"lowered,omitempty"` // classes whose shards survive less afterwards
	Refused      string        `json:"refused,omitempty"` // why the change is not possible now
	Changed      bool          `json:"changed"`

	Offsite        []ClassOffsite `json:"offsite,omitempty"`         // before the change
	ReturningBytes int64          `json:"returning_bytes,omitempty"` // of other classes, on their way to the drives
	MoveProblem    string         `json:"move_problem,omitempty"`    // why moves to or from a bucket wait

	Moves       []ClassMove `json:"moves,omitempty"`
	BackupReads bool        `json:"backup_reads,omitempty"` // the backup downloads the moved data that it does not have yet
	FillPercent int         `json:"fill_percent,omitempty"` // of the usable space, when the moves have brought all data home
	Passphrase  string      `json:"passphrase,omitempty"`   // of a new bucket, if it was generated
}

// ClassOffsite is a storage class that belongs in a bucket elsewhere. Its bytes are uncompressed.
type ClassOffsite struct {
	Class        string `json:"class"`
	Location     string `json:"location"`
	OffsiteBytes int64  `json:"offsite_bytes"`
	LocalBytes   int64  `json:"local_bytes"` // that have not moved yet
}

// ClassMove is the estimate for the move of a class to or from a bucket elsewhere.
type ClassMove struct {
	Class  string `json:"class"`
	From   string `json:"from,omitempty"` // absent: the drives
	To     string `json:"to,omitempty"`   // likewise
	Bytes  int64  `json:"bytes"`
	Reads  int64  `json:"reads"`  // requests to the providers, at most
	Writes int64  `json:"writes"` // likewise

	DownloadBytes int64 `json:"download_bytes"` // from the providers, including the reading back of new files
}
