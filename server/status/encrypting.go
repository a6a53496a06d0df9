package status

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/storage/topology"
)

// Encrypting is the progress of a bucket that is to be encrypted completely.
type Encrypting struct {
	Bucket   string `json:"bucket"`
	Versions int64  `json:"versions"`          // encrypted since the nodes started
	Bytes    int64  `json:"bytes"`             // of them
	Failed   int64  `json:"failed,omitempty"`  // could not be encrypted yet, and will be retried
	Why      string `json:"why,omitempty"`     // why one of them could not
	Walking  bool   `json:"walking,omitempty"` // more may be found; otherwise, everything was checked

	// Only the status of the encryption itself has these two.
	Complete bool     `json:"complete,omitempty"` // the drives have no object of the bucket in clear text
	Left     []string `json:"left,omitempty"`     // sentences about the clear text that can be left, and how to remove it

	Node *EncryptingNode `json:"node,omitempty"` // only in the report of a node
}

// EncryptingNode is what one node knows about the clear text of a bucket.
type EncryptingNode struct {
	Ranges   []topology.GroupID `json:"ranges,omitempty"`   // that it scans
	Uploads  int64              `json:"uploads,omitempty"`  // unencrypted multipart uploads in them
	Erasing  bool               `json:"erasing,omitempty"`  // the drives may still have their old shards
	Metadata string             `json:"metadata,omitempty"` // a vfsx.Clear; "": the node does not encrypt its metadata
}

// SumEncrypting combines what several nodes report about the same buckets. The result is sorted by name.
func SumEncrypting(all []Encrypting) (out []Encrypting) {
	slices.SortStableFunc(all, func(a, b Encrypting) int { return cmp.Compare(a.Bucket, b.Bucket) })
	for _, e := range all {
		if n := len(out); n > 0 && out[n-1].Bucket == e.Bucket {
			o := &out[n-1]
			o.Versions, o.Bytes, o.Failed = o.Versions+e.Versions, o.Bytes+e.Bytes, o.Failed+e.Failed
			o.Why, o.Walking = cmp.Or(o.Why, e.Why), o.Walking || e.Walking
			continue
		}
		e.Node = nil
		out = append(out, e)
	}
	return out
}

// String returns the progress as a text for operators.
func (e *Encrypting) String() string {
	versions, size := Plural(int(e.Versions), "version"), Bytes(e.Bytes)
	switch {
	case e.Failed > 0:
		return fmt.Sprintf("%s: %s (%s) encrypted; %s failed and will be retried: %s", e.Bucket, versions, size,
			Plural(int(e.Failed), "version"), e.Why)
	case e.Walking:
		return fmt.Sprintf("%s: %s (%s) encrypted; in progress", e.Bucket, versions, size)
	case e.Complete:
		return fmt.Sprintf("%s: %s (%s) encrypted; complete", e.Bucket, versions, size)
	}
	return fmt.Sprintf("%s: %s (%s) encrypted; the drives can still contain clear text", e.Bucket, versions, size)
}
