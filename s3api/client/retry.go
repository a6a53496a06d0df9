package client

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"cairn/storage/base/retry"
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
	// retryAfterDivisor limits Retry-After to a part of the remaining time, so that it never prevents a repetition. MinIO
	// asks for a minute with every 503, even if only one object is damaged.
	retryAfterDivisor = 4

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
	s := series{request: r, patience: c.Patience, breaker: c.breaker, began: time.Now()}
	s.deadline, _ = ctx.Deadline()
	at := c.placeOf(r.Bucket)
	for redirects := 0; ; {
		err := attempt(at)
		e := AsError(err)
		if err == nil {
			s.breaker.reset(r)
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
		if !again || pause >= s.untilDeadline() || !retry.Sleep(ctx, pause) {
			return err
		}
	}
}

// series is the state of the attempts of one request.
type series struct {
	request  *Request
	patience time.Duration
	breaker  *breaker
	began    time.Time
	deadline time.Time // of the caller; zero: none

	firstResponse  time.Time // with a temporary error
	responses      int       // with a temporary error
	connections    int       // that have failed
	mayHaveArrived bool      // a failed attempt may have taken effect
}

func (s *series) untilDeadline() time.Duration {
	if s.deadline.IsZero() {
		return math.MaxInt64
	}
	return time.Until(s.deadline)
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
		s.breaker.reset(s.request)
		return 0, false
	}
	if s.responses++; s.responses == 1 {
		s.firstResponse = time.Now()
	}
	// No manual promises that a status of 500 or above has no effect, not even for SlowDown.
	s.mayHaveArrived = s.mayHaveArrived || e.Status >= http.StatusInternalServerError
	if s.patience == 0 || s.breaker.isOpen(s.request) {
		return 0, false
	}
	left := s.patience - time.Since(s.firstResponse)
	asked := min(e.retryAfter(), left/retryAfterDivisor, s.untilDeadline()/retryAfterDivisor)
	pause = max(s.pauseAfter(e), asked)
	outOfAttempts := s.responses >= attemptsMax && !e.throttled()
	if pause > left || outOfAttempts {
		s.breaker.open(s.request)
		return 0, false
	}
	return pause, s.mayResend(e.throttled() || e.timedOut())
}

// mayResend reports whether another attempt is harmless. turnedAway means that the last one was not carried out.
func (s *series) mayResend(turnedAway bool) bool {
	r := s.request
	return r.canResend() && (turnedAway || r.reads() || r.Idempotent)
}

// pauseAfter returns a pause that doubles with each response.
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
	return pause + jitter
}
