package status

import "fmt"

// Tolerance is a set of alternatives: any one of these failures loses no object and does not stop the store.
// Only a single node that also loses its data directory may need the export of its keys, and then the text says so.
type Tolerance struct {
	Drives int  `json:"drives"` // any this many drives; drives on one disk count as one
	Node   bool `json:"node"`   // any one machine, with all of its nodes
	Zone   bool `json:"zone"`   // any one zone
}

// Protection is what may fail now, in addition to what has failed already. It holds for the weakest of the stored
// shards, the metadata and the encryption keys. Corruption that nothing has found yet is not included.
type Protection struct {
	Tolerance
	Planned Tolerance `json:"planned"` // for STANDARD, when each drive is a disk that works and all data is where it belongs
	Text    string    `json:"text"`    // Tolerance in a sentence, and at most one more, with the reason why it is less than Planned

	Readable  bool `json:"readable,omitempty"`  // all objects can be read now; false if that is unknown
	Simulated bool `json:"simulated,omitempty"` // all drives are directories in the data directory, on one disk

	Shortfall string `json:"shortfall,omitempty"` // why colder classes cannot get the protection of STANDARD, with advice

	Lines []string `json:"-"` // Text of a Prediction in parts: for STANDARD, and then for weaker classes
}

// Space is the room for further objects.
type Space struct {
	UsableBytes int64 `json:"usable_bytes"` // of large STANDARD objects, as users count them; an estimate
	Full        bool  `json:"full"`         // uploads get 507

	UnusedBytes int64  `json:"unused_bytes,omitempty"` // free on the larger drives, but data there would have less protection
	Advice      string `json:"advice,omitempty"`       // if Full: what helps, in whole sentences
	Remedy      string `json:"-"`                      // the clause of Advice that says what to delete or add, if it has one
}

// Sentence describes the tolerance of a store with some number of nodes.
func (t Tolerance) Sentence(nodes int) string {
	switch {
	case t.Drives == 0:
		return "No drive may fail."
	case nodes > 1 && !t.Zone && !t.Node:
		return fmt.Sprintf("Any %s can fail, but not a whole machine.", t.Failures())
	}
	return fmt.Sprintf("Any %s can fail.", t.Failures())
}

// Failures names what can fail, as the words between "any" and the verb. Drives must be at least 1.
func (t Tolerance) Failures() string {
	switch drives := spellCount(t.Drives); {
	case t.Zone && t.Drives == 1:
		return "one zone"
	case t.Zone:
		return fmt.Sprintf("one zone, or any %s drives,", drives)
	case t.Node && t.Drives == 1:
		return "one machine"
	case t.Node:
		return fmt.Sprintf("one machine, or any %s drives,", drives)
	case t.Drives == 1:
		return "one drive"
	default:
		return drives + " drives"
	}
}

// spellCount returns a number of drives for a sentence. Five voters limit it to two.
func spellCount(n int) string {
	if n == 2 {
		return "two"
	}
	return fmt.Sprint(n)
}
