package limit

import (
	"context"
	"time"
)

// Scope is the kind of subject that has a rate limit.
type Scope string

// Scopes. A role counts as a user.
const (
	ScopeBucket  Scope = "bucket"
	ScopeAccount Scope = "account"
	ScopeUser    Scope = "user"
)

// Kind names a field of Rates.
type Kind string

// Kinds of rate limits.
const (
	ReadRequests  Kind = "read_requests"
	WriteRequests Kind = "write_requests"
	ReadBytes     Kind = "read_bytes"
	WriteBytes    Kind = "write_bytes"
)

// Key identifies one rate limit on all nodes.
type Key struct {
	Scope   Scope
	Subject string // name of a bucket, or ID of an account, a user or a role
	Kind    Kind
}

// Meter enforces one rate limit. Its tokens are requests or bytes. It is safe for concurrent use.
type Meter interface {
	// Allow takes one token. Busy: there is none now.
	Allow(ctx context.Context) error
	// Refund returns the token of a request that another limit has rejected.
	Refund()
	// Wait takes n tokens, and returns how long it has waited for them. Busy: too many requests wait already. A transfer
	// that has begun is never rejected.
	Wait(ctx context.Context, n int64, begun bool) (time.Duration, error)
	// Piece returns how many bytes a transfer may take at a time, so that the others keep moving.
	Piece() int64
}
