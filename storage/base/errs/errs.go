// Package errs defines the error type for errors that cross package boundaries in cairn.
//
// An Error has an operation, a subject and a Kind. Code matches errors by Kind (errs.Is) or Reason, never by text, and RPC
// preserves the Kind. A table in s3api/wire/s3err maps kinds to S3 error codes.
package errs

import (
	"errors"
	"fmt"
)

// Kind classifies an error by what the caller can do about it.
type Kind uint16

// Kinds are persisted in outcome rows and sent over RPC: never renumber them, only append new ones.
const (
	Other Kind = iota // unexpected: a bug or an unclassified failure

	// Errors about buckets, objects and requests.
	NoSuchBucket
	NoSuchKey
	NoSuchVersion
	NoSuchUpload
	BucketAlreadyExists // owned by another account
	BucketAlreadyOwned  // owned by the caller
	BucketNotEmpty      //
	BucketBusy          // the bucket is being created or deleted now; retry
	PreconditionFailed  // If-Match, If-None-Match and similar conditions: 412
	ConditionalConflict // a concurrent change was detected: 409
	IsDeleteMarker      // the requested version is a delete marker
	ObjectLocked        // retention or legal hold
	InvalidPart         // CompleteMultipartUpload names a part that is missing or has another ETag
	InvalidPartOrder    //
	EntityTooSmall      // a part other than the last is under 5 MiB
	EntityTooLarge      //
	InvalidRange        //
	InvalidArgument     //
	InvalidRequest      //
	InvalidStorageClass //
	InvalidObjectState  // archived and not restored
	NotImplemented      //
	AccessDenied        //
	BadDigest           // the body does not match the digest sent in the request
	IncompleteBody      // the body ended before its announced length
	TooManyBuckets      //

	// Errors about the cluster, nodes and drives.
	NotLeader      // certainly not proposed here; the error may name the leader
	WrongRange     // the key is outside the bounds of the range; refresh and use another range
	OutcomeUnknown // proposed, but the outcome is unknown: repeat with the same command ID
	TooLate        // repeated after its outcome was forgotten: this attempt changed nothing
	Conflict       // a background command's condition (write id, generation) did not hold
	StaleEpoch     // the given epoch of the placement group is older than the drive's
	Busy           // a queue is full: S3 SlowDown
	Unavailable    // no quorum, no leader, not enough drives: 503
	DriveFailed    // the drive has failed, is missing or was removed
	DriveFull      // free space is below the reserve
	NotFound       // the shard, row or file does not exist (internal; never a reason to delete anything)
	Gone           // a committed delete removed the chunk; appends and reads are rejected
	Corrupt        // checksum or format mismatch
	Foreign        // belongs to another store or drive incarnation
	Closed         // the component is shutting down
	Timeout        // an internal deadline of cairn expired
	InvalidState   // the bucket's configuration does not allow it: 409

	RestoreInProgress // a restore of the version is in progress, and the request cannot speed it up: 409
)

var kindNames = map[Kind]string{
	Other: "internal error", NoSuchBucket: "no such bucket", NoSuchKey: "no such key", NoSuchVersion: "no such version",
	NoSuchUpload: "no such upload", BucketAlreadyExists: "bucket exists", BucketAlreadyOwned: "bucket already owned",
	BucketNotEmpty: "bucket not empty", BucketBusy: "bucket busy", PreconditionFailed: "precondition failed",
	ConditionalConflict: "conditional conflict", IsDeleteMarker: "delete marker", ObjectLocked: "object locked",
	InvalidPart: "invalid part", InvalidPartOrder: "invalid part order", EntityTooSmall: "entity too small",
	EntityTooLarge: "entity too large", InvalidRange: "invalid range", InvalidArgument: "invalid argument",
	InvalidRequest: "invalid request", InvalidStorageClass: "invalid storage class", InvalidObjectState: "invalid object state",
	NotImplemented: "not implemented", AccessDenied: "access denied", BadDigest: "bad digest", IncompleteBody: "incomplete body",
	TooManyBuckets: "too many buckets", NotLeader: "not leader", WrongRange: "wrong range", OutcomeUnknown: "outcome unknown",
	TooLate: "too late", Conflict: "conflict", StaleEpoch: "stale epoch", Busy: "busy", Unavailable: "unavailable",
	DriveFailed: "drive failed", DriveFull: "drive full", NotFound: "not found", Gone: "gone", Corrupt: "corrupt",
	Foreign: "foreign", Closed: "closed", Timeout: "timeout",
	InvalidState: "invalid state", RestoreInProgress: "restore in progress",
}

func (k Kind) String() string {
	if s, ok := kindNames[k]; ok {
		return s
	}
	return fmt.Sprintf("kind %d", uint16(k))
}

// Error describes an operation on a subject that failed with a known kind.
type Error struct {
	Kind    Kind
	Reason  Reason // optional
	Op      string // the attempted operation: "drive.append"
	Subject string // a drive, a key, a path
	Detail  string // for display: the problem and what to do next
	Err     error  // the cause, or nil
}

func (e *Error) Error() string {
	s := e.Kind.String()
	if e.Detail != "" {
		s = e.Detail
	}
	if e.Subject != "" {
		s = e.Subject + ": " + s
	}
	if e.Op != "" {
		s = e.Op + ": " + s
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *Error) Unwrap() error { return e.Err }

// New returns an error of kind k. detail may be empty.
func New(k Kind, op, subject, detail string) *Error {
	return &Error{Kind: k, Op: op, Subject: subject, Detail: detail}
}

// Newf is New with a formatted detail.
func Newf(k Kind, op, subject, format string, args ...any) *Error {
	return &Error{Kind: k, Op: op, Subject: subject, Detail: fmt.Sprintf(format, args...)}
}

// Wrap adds a kind, an operation and a subject to err. It returns nil if err is nil.
func Wrap(k Kind, op, subject string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: k, Op: op, Subject: subject, Err: err}
}

// KindOf returns the kind of the first Error in err's chain, or Other.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return Other
}

// Is reports whether err is an Error of kind k. It returns false for nil.
func Is(err error, k Kind) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind == k
}
