package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Rejected reports that the destination will never accept a message, however often it is sent: the message is too
// large, or the destination considers it malformed.
type Rejected struct{ Err error }

func (r *Rejected) Error() string { return fmt.Sprintf("rejected permanently: %v", r.Err) }

// Unwrap returns the cause.
func (r *Rejected) Unwrap() error { return r.Err }

// AmbiguousError reports that the destination rejected a message with an ambiguous error. Some destinations use this
// error for problems of the message itself, and others for problems that are temporary or can be fixed, such as status
// 400 from web servers. Deliver finds out which one applies.
type AmbiguousError struct{ Err error }

func (d *AmbiguousError) Error() string { return d.Err.Error() }

// Unwrap returns the cause.
func (d *AmbiguousError) Unwrap() error { return d.Err }

// Later reports that the destination accepts nothing now and has named the time for the next attempt.
type Later struct {
	Err   error
	After time.Duration
}

func (l *Later) Error() string { return l.Err.Error() }

// Unwrap returns the cause.
func (l *Later) Unwrap() error { return l.Err }

// Wait returns how long the destination asks the caller to wait, according to an error, but at most most. 0: it does
// not say.
func Wait(err error, most time.Duration) time.Duration {
	var l *Later
	if !errors.As(err, &l) {
		return 0
	}
	return min(max(l.After, 0), most)
}

// Deliver calls to.Send and resolves doubtful errors if possible. If a message is rejected, then the next message of
// another object is accepted, and then the first one is rejected again, the error is Rejected. That other message is
// delivered twice. If the other message is not accepted either, the problem is with the destination.
func Deliver(ctx context.Context, to Target, batch []Message) (acked int, err error) {
	for {
		n, err := to.Send(ctx, batch[acked:])
		acked = min(acked+max(n, 0), len(batch))
		rest := batch[acked:]
		if !isAmbiguous(err) || len(rest) == 0 {
			return acked, err
		}
		other := slices.IndexFunc(rest, func(m Message) bool { return m.Bucket != rest[0].Bucket || m.Key != rest[0].Key })
		if other < 0 {
			return acked, err
		}
		if n, _ := to.Send(ctx, rest[other:other+1]); n != 1 {
			return acked, err
		}
		n, err = to.Send(ctx, rest[:1])
		switch {
		case n == 1:
			acked++ // the error was caused by something else, which no longer exists
		case isAmbiguous(err):
			return acked, &Rejected{Err: fmt.Errorf("%w; it takes others", err)}
		default:
			return acked, err
		}
	}
}

func isAmbiguous(err error) bool {
	var d *AmbiguousError
	return errors.As(err, &d)
}
