package status

import (
	"fmt"
	"strings"

	"cairn/s3api/rules/limit"
)

// LimitSubject names a bucket, an account, a user or a role. For the last two, Account can say where to look.
type LimitSubject struct{ Bucket, Account, User, Role string }

// Limits contains the quotas and rate limits of one subject.
type Limits struct {
	Kind    string `json:"kind"` // bucket, account, user or role
	Name    string `json:"name"`
	Account string `json:"account"`
	// Limits contains those that are set, by the names of their flags.
	Limits map[string]int64 `json:"limits"`
	// Inherited contains the defaults of the account that apply to a bucket.
	Inherited map[string]int64 `json:"inherited,omitempty"`
	// Used contains what counts against size, objects and buckets, and the part of size that is history. It is missing
	// if that cannot be read now.
	Used  map[string]int64 `json:"used,omitempty"`
	Notes []string         `json:"notes,omitempty"`
	// Shared is the quota of a bucket's account, with only size and objects. It is set if a single bucket is requested.
	Shared *SharedQuota `json:"shared,omitempty"`
}

// SharedQuota is a quota for the sum of an account's buckets. Its maps are like those of Limits.
type SharedQuota struct {
	Limits map[string]int64 `json:"limits"`
	Used   map[string]int64 `json:"used,omitempty"`
}

// Limit returns the value of a limit that is in force; 0: none.
func (l *Limits) Limit(name string) int64 { return l.Limits[name] + l.Inherited[name] }

// Describe returns a limit with its usage: "1.0 GiB of 4.0 GiB (25%)".
func (l *Limits) Describe(f limit.Field) string {
	format := func(n int64) string { return fmt.Sprint(n) }
	if f.Bytes {
		format = Bytes
	}
	value := l.Limit(f.Name)
	if used, known := l.Used[f.Name]; known {
		return fmt.Sprintf("%s of %s (%d%%)", format(used), format(value), int64(100*float64(used)/float64(value)))
	}
	if strings.HasPrefix(f.Name, "read-") || strings.HasPrefix(f.Name, "write-") {
		return format(value) + " per second"
	}
	return format(value)
}
