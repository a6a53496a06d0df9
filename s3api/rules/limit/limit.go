// Package limit defines the quotas and rate limits of buckets, accounts, users and roles. Zero means no limit.
//
// Limits are stored in the row of their subject. So they are cached, replicated, backed up and deleted with it, and a
// request finds them without another lookup. The packages below server/limits change and enforce them.
package limit

import "cmp"

// Set contains the limits of one subject.
type Set struct {
	Quota Quota `json:"quota,omitzero"` // of a bucket or an account
	Rates Rates `json:"rates,omitzero"`
	// Buckets is the maximum number of buckets of an account.
	Buckets int64 `json:"buckets,omitempty"`
	// BucketDefault applies to each bucket of an account, as far as the bucket has no quota of its own.
	BucketDefault Quota `json:"bucket_default,omitzero"`
}

// Quota is an amount of stored data: a limit, or the usage that counts against it.
type Quota struct {
	Bytes   int64 `json:"bytes,omitempty"`   // of all versions, and of the parts of unfinished uploads
	Objects int64 `json:"objects,omitempty"` // all versions, delete markers and unfinished uploads
	Parts   int64 `json:"-"`                 // of unfinished uploads; only in a usage
}

// Each object and part is an entry in the metadata, even if it is empty. So a quota of bytes also limits the entries,
// as if each had at least EntryBytes on average. Buckets whose objects are larger than that never notice.
const (
	EntryBytes = 4 << 10
	entriesMin = 100 // what even the smallest quota allows
)

// Entries returns the number of objects and parts in a usage.
func (q Quota) Entries() int64 { return q.Objects + q.Parts }

// EntriesMax returns how many entries the bytes of a quota allow; 0: any number.
func (q Quota) EntriesMax() int64 {
	if q.Bytes == 0 {
		return 0
	}
	return max(q.Bytes/EntryBytes, entriesMin)
}

// Size returns the smallest quota of bytes that a usage fits into.
func (q Quota) Size() int64 {
	if q.Entries() <= entriesMin {
		return q.Bytes
	}
	return max(q.Bytes, q.Entries()*EntryBytes)
}

// Rates are limits per second, for all nodes together.
type Rates struct {
	ReadRequests  int64 `json:"read_requests,omitempty"`
	WriteRequests int64 `json:"write_requests,omitempty"`
	ReadBytes     int64 `json:"read_bytes,omitempty"`
	WriteBytes    int64 `json:"write_bytes,omitempty"`
}

// User contains the rate limits of the user or role for which a request counts.
type User struct {
	ID    string // unique ID
	Name  string
	Rates Rates
}

// Plus returns the sum of two amounts.
func (q Quota) Plus(o Quota) Quota {
	return Quota{q.Bytes + o.Bytes, q.Objects + o.Objects, q.Parts + o.Parts}
}

// Minus returns the difference of two amounts.
func (q Quota) Minus(o Quota) Quota {
	return Quota{q.Bytes - o.Bytes, q.Objects - o.Objects, q.Parts - o.Parts}
}

// Quotas returns the two quotas that apply to a bucket, from its limits and those of its account. Both may be nil.
func Quotas(bucket, account *Set) (ofBucket, ofAccount Quota) {
	if account != nil {
		ofBucket, ofAccount = account.BucketDefault, account.Quota
	}
	if bucket != nil {
		ofBucket = Quota{Bytes: cmp.Or(bucket.Quota.Bytes, ofBucket.Bytes), Objects: cmp.Or(bucket.Quota.Objects, ofBucket.Objects)}
	}
	return ofBucket, ofAccount
}

// Field is one limit of a Set.
type Field struct {
	Name  string // of its flag and its parameter
	Value *int64
	Bytes bool   // it is written as a size
	Kinds string // the subjects that can have it; "": all
}

// Fields returns all limits of the set.
func (s *Set) Fields() []Field {
	return []Field{
		{"size", &s.Quota.Bytes, true, "buckets and accounts"},
		{"objects", &s.Quota.Objects, false, "buckets and accounts"},
		{"buckets", &s.Buckets, false, "accounts"},
		{"bucket-size", &s.BucketDefault.Bytes, true, "accounts"},
		{"bucket-objects", &s.BucketDefault.Objects, false, "accounts"},
		{"read-requests", &s.Rates.ReadRequests, false, ""},
		{"write-requests", &s.Rates.WriteRequests, false, ""},
		{"read-bytes", &s.Rates.ReadBytes, true, ""},
		{"write-bytes", &s.Rates.WriteBytes, true, ""},
	}
}
