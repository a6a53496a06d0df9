package status

import (
	"fmt"
	"strings"
	"time"
)

// ProblemsMax is the maximum number of problems that a Report lists; others are only counted.
const ProblemsMax = 10000

// VerifyOptions selects what a verification does besides its usual checks.
type VerifyOptions struct {
	Repair bool // rebuild missing and corrupt shards
	Sample int  // how many packs to read from each bucket elsewhere
}

// Progress is the progress of a verification.
type Progress struct {
	Phase   string `json:"phase"` // what is being checked, for operators
	Objects int64  `json:"objects"`
	Chunks  int64  `json:"chunks"`
	Shards  int64  `json:"shards"`
	Bytes   int64  `json:"bytes"` // read and checked on drives
	Found   int64  `json:"found"` // problems so far

	Percent     int   `json:"percent,omitempty"`      // of the drives' data, while they are read
	SecondsLeft int64 `json:"seconds_left,omitempty"` // estimate until all drives are read; 0: unknown
	Examined    int64 `json:"examined,omitempty"`     // checks of single chunks after that
}

// String returns the progress in one line.
func (p Progress) String() string {
	text := fmt.Sprintf("%s: %d objects, %d shards, %s read, %s", p.Phase, p.Objects, p.Shards, Bytes(p.Bytes),
		Plural(int(p.Found), "problem"))
	switch {
	case p.SecondsLeft > 0:
		return fmt.Sprintf("%s; %d%% done, about %s left", text, p.Percent, Span(time.Duration(p.SecondsLeft)*time.Second))
	case p.Examined > 0:
		return fmt.Sprintf("%s; %d checks of single chunks", text, p.Examined)
	}
	return text
}

// Report contains the findings of a verification. The store was healthy if Found is 0 and nothing is in NotChecked.
// See Passed for its state afterwards.
type Report struct {
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"`
	Counts   []Count   `json:"counts"`             // what was checked, in order of printing
	Found    int64     `json:"found"`              // all problems, including those not listed
	Repaired int64     `json:"mended,omitempty"`   // those that were repaired, if the verification was to repair them
	Problems []Problem `json:"problems,omitempty"` // at most ProblemsMax
	Notes    []string  `json:"notes,omitempty"`    // useful information that is no problem
	// Importing means that the old store of an import has data that this store lacks, and that was not checked.
	Importing bool `json:"importing,omitempty"`
	// NotChecked has everything that should exist and was not checked.
	NotChecked []NotChecked `json:"not_checked,omitempty"`
	// Resumed means that an interrupted verification, which began at Started, has read some of the shards.
	Resumed bool `json:"resumed,omitempty"`
	// Offsite means that the store uses buckets elsewhere. Their data was checked from listings, except for OffsiteReadBytes.
	Offsite          bool  `json:"offsite,omitempty"`
	OffsiteReadBytes int64 `json:"offsite_read_bytes,omitempty"`
}

// Add counts a problem that was not repaired, and lists it if there is room.
func (r *Report) Add(p Problem) {
	if r.Found++; len(r.Problems) < ProblemsMax {
		r.Problems = append(r.Problems, p)
	}
}

// NotChecked is a part of the store that a verification has left out.
type NotChecked struct {
	What string `json:"what"` // "the index of drive b1:/mnt/disk1"
	Why  string `json:"why"`  // whole sentences, with what to do
}

// Passed reports whether everything was checked, and every problem was repaired.
func (r *Report) Passed() bool { return r.Found <= r.Repaired && len(r.NotChecked) == 0 }

// Count is the number of checked items of one kind.
type Count struct {
	What string `json:"what"` // "objects", "bytes on drives"
	N    int64  `json:"n"`
}

// KindLost is the Problem.Kind of an object that cairn cannot repair.
const KindLost = "data lost"

// LostInHistory describes the loss of a hidden version. Writing its key again would not help.
func LostInHistory(why string) string {
	return "a version in the history, not the visible object: " + why +
		". Bring back the missing drives, or give up the whole history of this key with 'cairn bucket purge BUCKET --key KEY'"
}

// Problem is one thing that is wrong.
type Problem struct {
	Kind     string `json:"kind"` // "shard missing", "shard corrupt", "wrong zone", "unreferenced", "metadata", ...
	Bucket   string `json:"bucket,omitempty"`
	Key      string `json:"key,omitempty"`
	Version  string `json:"version,omitempty"`
	Zone     string `json:"zone,omitempty"`
	Drive    string `json:"drive,omitempty"` // path or ID
	Node     string `json:"node,omitempty"`  // the node that reports it about itself
	Detail   string `json:"detail"`          // details, and what to do next
	Repaired bool   `json:"mended,omitempty"`

	Unchecked bool `json:"unchecked,omitempty"` // the replica or key service was unreachable: nothing suggests damage

	Replica string `json:"replica,omitempty"` // the ID of the metadata replica that it concerns
}

// String returns the problem in one line. Keys are quoted, because they can contain anything.
func (p Problem) String() string {
	where := []string{p.Kind}
	if p.Bucket != "" && p.Key == "" {
		where[0] = fmt.Sprintf("%s: bucket %s", p.Kind, p.Bucket)
	} else if p.Key != "" {
		where[0] = fmt.Sprintf("%s: %s/%q", p.Kind, p.Bucket, p.Key)
	}
	if p.Version != "" {
		where = append(where, fmt.Sprintf("version %s", p.Version))
	}
	if p.Drive != "" {
		where = append(where, fmt.Sprintf("on drive %s", p.Drive))
	}
	if p.Zone != "" {
		where = append(where, fmt.Sprintf("in zone %s", p.Zone))
	}
	text := strings.Join(where, " ")
	if p.Detail != "" {
		return fmt.Sprintf("%s: %s", text, p.Detail)
	}
	return text
}
