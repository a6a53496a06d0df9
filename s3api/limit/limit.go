// Package limit defines the quotas and rate limits of buckets, accounts, users and roles. Zero means no limit.
//
// Limits are stored in the row of their subject. So they are cached, replicated, backed up and deleted with it, and a
// request finds them without another lookup. The packages below server/limits change and enforce them.
package limit

// Set contains the limits of one subject.
type Set struct {
	Quota Quota `json:"quota,omitzero" since:"4"` // of a bucket or an account
	Rates Rates `json:"rates,omitzero" since:"4"`
	// Buckets is the maximum number of buckets of an account.
	Buckets int64 `json:"buckets,omitempty" since:"4"`
	// BucketDefault applies to each bucket of an account, as far as the bucket has no quota of its own.
	BucketDefault Quota `json:"bucket_default,omitzero" since:"4"`
}

// Quota is an amount of stored data: a limit, or the usage that counts against it.
type Quota struct {
	Bytes   int64 `json:"bytes,omitempty" since:"4"`   // of all versions, and of the parts of unfinished uploads
	Objects int64 `json:"objects,omitempty" since:"4"` // all versions, without delete markers
}

// Rates are limits per second, for all nodes together.
type Rates struct {
	ReadRequests  int64 `json:"read_requests,omitempty" since:"4"`
	WriteRequests int64 `json:"write_requests,omitempty" since:"4"`
	ReadBytes     int64 `json:"read_bytes,omitempty" since:"4"`
	WriteBytes    int64 `json:"write_bytes,omitempty" since:"4"`
}

// User contains the rate limits of the user or role for which a request counts.
type User struct {
	ID    string // unique ID
	Name  string
	Rates Rates
}
