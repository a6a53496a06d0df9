package status

import (
	"fmt"
	"time"
)

// History says for how long a bucket keeps removed versions, and how much space they take.
type History struct {
	Bucket string    `json:"bucket"`
	Days   int       `json:"days"`           // 0: history is off
	Since  time.Time `json:"since,omitzero"` // the earliest time that it covers now
	// A shorter period of NextDays begins at NextAt, if that is set.
	NextDays      int       `json:"next_days"`
	NextAt        time.Time `json:"next_at,omitzero"`
	PurgedThrough time.Time `json:"purged_through,omitzero"` // versions removed up to this time may have been purged
	Versions      int64     `json:"versions"`                // including delete markers
	Bytes         int64     `json:"bytes"`
	SizeUnknown   bool      `json:"size_unknown,omitempty"` // Versions and Bytes cannot be read now
}

// HistoryChange sets the period of a bucket's history.
type HistoryChange struct {
	Bucket string
	Days   int
	Now    bool   // a shorter period begins immediately
	Token  string // with Now: as in PurgeRequest
}

// PurgeRequest selects versions in a bucket's history.
type PurgeRequest struct {
	Bucket  string
	Prefix  string
	Key     string    // exactly one key, instead of Prefix
	Through time.Time // only versions that were removed up to this time; zero: all
	Token   string    // from the data directory of the node that gets the request; a plan needs none
}

// Purge is the plan, the progress or the result of a purge.
type Purge struct {
	Versions int64     `json:"versions"` // including delete markers
	Bytes    int64     `json:"bytes"`
	Through  time.Time `json:"through,omitzero"`   // when the last of them was removed
	Visible  int64     `json:"visible"`            // versions of the selected keys that are not in history, and stay
	Keys     int64     `json:"keys,omitempty"`     // to which Versions belong
	Examples []string  `json:"examples,omitempty"` // the first of these keys, and the last
}

// Amount returns a text like "3 versions (1.0 GiB)".
func (p Purge) Amount() string {
	return Plural(int(p.Versions), "version") + " (" + Bytes(p.Bytes) + ")"
}

// WithHistoryAdvice adds the bytes that history takes, if any, to the text of an alarm about space.
func WithHistoryAdvice(text string, bytes int64) string {
	if bytes <= 0 {
		return text
	}
	return fmt.Sprintf("%s. History takes %s, and deletes free no space in its buckets: see 'cairn usage' and 'cairn bucket purge --help'", text, Bytes(bytes))
}
