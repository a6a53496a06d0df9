package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"cairn/storage/retry"
)

// Values of Client.Patience.
const (
	ShortPatience = 5 * time.Second // for work that a client waits for, or that a queue repeats later
	LongPatience  = time.Minute     // for a command that would have to start again
)

const (
	// attemptsMax limits the attempts after errors. Only Patience limits those after throttling.
	attemptsMax   = 12
	errorPauseMin = 10 * time.Millisecond
	busyPauseMin  = 50 * time.Millisecond // after 429 and 503
	pauseMax      = time.Second           // before jitter
	// keyWriteInterval is how often Cloudflare R2 and Google Cloud Storage accept a write of one key.
	keyWriteInterval = time.Second

	// Some stores close a connection without notice, and that hits the next request. A failure that has taken longer than
	// reconnectWindow is a timeout, which a repetition would only double.
	connectionsMax  = 3
	reconnectWindow = 5 * time.Second

	// redirectsMax allows for an endpoint that names its own region first, and then the bucket's.
	redirectsMax = 2
)

// repeat calls attempt until it succeeds or must not be repeated, and returns its last error.
//
// A read is repeated after any temporary error. A write is repeated only if the server has turned it away, unless it
// is Idempotent. So the caller of a write that may have arrived gets that error, and can look at the result.
func (c *Client) repeat(ctx context.Context, r *Request, attempt func(place) error) error {
	s := series{request: r, patience: c.Patience, breaker: c.breakerFor(r), began: time.Now()}
	if err := s.breaker.holdBack(); err != nil {
		return err
	}
	at := c.placeOf(r.Bucket)
	for redirects := 0; ; {
		err := attempt(at)
		e := AsError(err)
		if err == nil {
			s.breaker.reset()
			return nil
		}
		if e != nil {
			e.Repeated = s.mayHaveArrived
		}
		if next, moved := c.redirect(at, e); moved && redirects < redirectsMax {
			at = next
			redirects++
			c.places.remember(r.Bucket, at)
			if !r.canResend() {
				return err
			}
			continue
		}
		pause, again := s.next(err)
		if !again || !endsAfter(ctx, pause) || !retry.Sleep(ctx, pause) {
			return err
		}
	}
}

// breakerFor returns nil for a client without patience, whose caller has a schedule of its own.
func (c *Client) breakerFor(r *Request) *breaker {
	switch {
	case c.Patience == 0:
		return nil
	case r.reads():
		return c.reads
	}
	return c.writes
}

// endsAfter reports whether the deadline of ctx leaves time for a pause.
func endsAfter(ctx context.Context, pause time.Duration) bool {
	deadline, limited := ctx.Deadline()
	return !limited || time.Until(deadline) > pause
}

// series is the state of the attempts of one request.
type series struct {
	request  *Request
	patience time.Duration
	breaker  *breaker
	began    time.Time

	firstResponse  time.Time // with a temporary error
	responses      int       // with a temporary error
	connections    int       // that have failed
	mayHaveArrived bool      // a failed attempt may have taken effect
}

// next counts a failed attempt, and returns whether and when to make another.
func (s *series) next(err error) (pause time.Duration, again bool) {
	if e := AsError(err); e != nil {
		return s.afterResponse(e)
	}
	_, ownFault := errors.AsType[*StreamError](err)
	_, tooLarge := errors.AsType[tooLargeError](err)
	if ownFault || tooLarge {
		return 0, false
	}
	network, _ := errors.AsType[*net.OpError](err)
	unsent := network != nil && network.Op == "dial"
	s.connections++
	s.mayHaveArrived = s.mayHaveArrived || !unsent
	early := s.connections < connectionsMax && time.Since(s.began) < reconnectWindow
	return retry.Delay(errorPauseMin, pauseMax, s.connections), early && s.mayResend(unsent)
}

func (s *series) afterResponse(e *Error) (pause time.Duration, again bool) {
	if !e.Temporary() || e.Status == http.StatusInsufficientStorage { // space does not return within seconds
		s.breaker.reset()
		return 0, false
	}
	if s.responses++; s.responses == 1 {
		s.firstResponse = time.Now()
	}
	// No manual promises that a status of 500 or above has no effect, not even for SlowDown.
	s.mayHaveArrived = s.mayHaveArrived || e.Status >= http.StatusInternalServerError
	pause = s.pauseAfter(e)
	outOfTime := time.Since(s.firstResponse)+pause > s.patience
	outOfAttempts := s.responses >= attemptsMax && !e.throttled()
	if outOfTime || outOfAttempts || s.breaker.isOpen() {
		s.breaker.open(e)
		return 0, false
	}
	return pause, s.mayResend(e.throttled() || e.timedOut())
}

// mayResend reports whether another attempt is harmless. turnedAway means that the last one was not carried out.
func (s *series) mayResend(turnedAway bool) bool {
	r := s.request
	return r.canResend() && (turnedAway || r.reads() || r.Idempotent)
}

// pauseAfter returns a pause that doubles with each response, and is at least as long as the server needs.
func (s *series) pauseAfter(e *Error) time.Duration {
	shortest := errorPauseMin
	if e.throttled() || e.Status == http.StatusServiceUnavailable {
		shortest = busyPauseMin
	}
	pause := retry.Delay(shortest, pauseMax, s.responses)
	writesKey := !s.request.reads() && s.request.Key != ""
	if writesKey && e.Status == http.StatusTooManyRequests {
		pause = max(pause, keyWriteInterval)
	}
	jitter := rand.N(pause / 2) // requests that have failed together must not return together
	return max(pause+jitter, e.retryAfter())
}
