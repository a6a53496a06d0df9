package iam

import (
	"cmp"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Limits for wrong signatures of a client with one key: failuresMax in a burst, and then one more each failurePause.
const (
	failuresMax  = 200
	failurePause = 200 * time.Millisecond
)

// The same limits for passwords, which are easier to guess.
const (
	wrongPasswordsMax  = 20
	wrongPasswordPause = 30 * time.Second
)

// clientsMax limits the number of clients whose failures are remembered, with some hundred bytes each.
const clientsMax = 10_000

// Failures limits how fast a client can guess keys. It counts failures by network address and access key. So no client
// can lock out others: neither clients behind the same proxy, which have other keys, nor the owner of the key, who has
// another address. All unknown keys count as the key "". The zero value is ready for use. It is safe for concurrent
// use.
type Failures struct {
	Max   int           // failures in a burst; 0: as for keys
	Pause time.Duration // until one more failure is allowed; 0: as for keys

	over atomic.Int64 // no client is rejected after this time, in nanoseconds since 1970; it is nearly always in the past
	mu   sync.Mutex
	m    map[attempt]time.Time // when all failures of a client would be forgotten
}

// attempt identifies a client and the key that it used.
type attempt struct{ network, accessKey string }

// all returns how long a client is remembered that failed Max times in a burst.
func (f *Failures) all() time.Duration { return time.Duration(cmp.Or(f.Max, failuresMax)) * f.pause() }

func (f *Failures) pause() time.Duration { return cmp.Or(f.Pause, failurePause) }

// Refuses reports whether a client has failed with a key too often, so that its requests are currently rejected.
func (f *Failures) Refuses(remote, accessKey string) bool {
	now := time.Now()
	if now.UnixNano() >= f.over.Load() {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m[attempt{Network(remote), accessKey}].Sub(now) > f.all()
}

// Count records a failure. It returns false if there were too many.
func (f *Failures) Count(remote, accessKey string) bool {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.m) >= clientsMax {
		f.forget(now)
	}
	if f.m == nil {
		f.m = make(map[attempt]time.Time)
	}
	a := attempt{strings.Clone(Network(remote)), strings.Clone(accessKey)}
	until := f.m[a]
	if until.Before(now) {
		until = now
	}
	if until.Sub(now) > f.all() {
		return false
	}
	until = until.Add(f.pause())
	f.m[a] = until
	if free := until.Add(-f.all()).UnixNano(); free > f.over.Load() {
		f.over.Store(free)
	}
	return true
}

// forget frees capacity. It drops clients whose failures have expired and, if that is not enough, half of all clients.
func (f *Failures) forget(now time.Time) {
	for a, until := range f.m {
		if until.Before(now) {
			delete(f.m, a)
		}
	}
	for a := range f.m {
		if len(f.m) <= clientsMax/2 {
			return
		}
		delete(f.m, a)
	}
}

// Network returns the part of a request's RemoteAddr that identifies a client: the address or, for IPv6, its /64
// network, because a client can use all addresses of it.
func Network(remote string) string {
	host := remote[:max(0, strings.LastIndexByte(remote, ':'))]
	if !strings.HasPrefix(host, "[") {
		return host
	}
	a, err := netip.ParseAddr(strings.Trim(host, "[]"))
	if err != nil || a.Is4In6() {
		return host
	}
	p, err := a.WithZone("").Prefix(64)
	if err != nil {
		return host
	}
	return p.String()
}
