package controller

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// lease is what this node's session allows it to do, and until when. The type sessions renews it.
type lease struct {
	*env
	view *clusterView

	ready       chan struct{}
	config      atomic.Uint64             // the newest that the system group's leader knows this node to use; see ConfigMark
	configUntil atomic.Pointer[time.Time] // end of the lease on it

	// Guarded by mu.
	until        time.Time // the configuration may be read here until then; see isBefore
	granted      time.Time // when the last renewal was sent that succeeded; zero is never
	since        time.Time // from when on the session was never over
	minConfig    uint64    // the configuration that the copy here must have reached
	firstVersion uint64    // the newest topology version when the first session was granted
	refusal      string    // why the session was refused, for people
	formatWaits  string    // why the newest format is not final, as the system group's leader says
	expiry       *time.Timer
	waiting      chan struct{} // closed when a session is granted; nil if no caller waits for one
}

// InSession reports whether this node has a session. Without one, it must not begin reads, because other nodes would
// not know of them.
func (l *lease) InSession() bool { return l.cfg.Cluster == nil || l.connected() }

// sessionWaitTimeout is how long after the end of a session, or the start of the process, another one is worth waiting
// for: with a zone the system group lost its leader, and the rest elects one.
const sessionWaitTimeout = 5 * time.Second

// AwaitSession returns once this node has a session. Unavailable: it has had none for longer than the loss of a leader
// explains.
func (l *lease) AwaitSession(ctx context.Context) error {
	for !l.InSession() {
		l.mu.Lock()
		over := l.startedAt
		if !l.granted.IsZero() {
			over = l.granted.Add(l.cfg.Cluster.SessionTimeout)
			if isBefore(time.Now(), over) { // granted since the question
				l.mu.Unlock()
				return nil
			}
		}
		if l.waiting == nil {
			l.waiting = make(chan struct{})
		}
		waiting := l.waiting
		l.mu.Unlock()
		timer := time.NewTimer(time.Until(over.Add(sessionWaitTimeout)))
		select {
		case <-waiting:
			timer.Stop()
		case <-ctx.Done():
			timer.Stop()
			return errs.Wrap(errs.Unavailable, "session", "", ctx.Err())
		case <-timer.C:
			return errs.New(errs.Unavailable, "session", "", "this node is cut off from the cluster")
		}
	}
	return nil
}

func (l *lease) onExpiry() {
	if !l.connected() && l.cfg.Cluster.SessionEnded != nil {
		l.cfg.Cluster.SessionEnded()
	}
}

// connected reports whether the system group's leader granted a session a short while ago.
func (l *lease) connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.granted.IsZero() && isBefore(time.Now(), l.granted.Add(l.cfg.Cluster.SessionTimeout))
}

// isEstablished reports whether this node's session is renewed on time, and so old that others could have one too.
func (l *lease) isEstablished() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.granted) < l.cfg.Cluster.SessionTimeout/2 && time.Since(l.since) > l.cfg.Cluster.LeaderGrace
}

// topologyAgeMax is for how long a topology is recent enough to commit writes by it. With the time that a commit takes
// it is less than longDownAfter.
const topologyAgeMax = longDownAfter / 2

// Informed reports whether this node's knowledge of the drives is recent enough to commit writes that rely on them.
// After a process was suspended or a machine slept, it is not: placement groups may have ended meanwhile. The next
// session updates it.
func (l *lease) Informed() bool {
	if l.cfg.Cluster == nil {
		return true
	}
	version, now := l.view.Topology().Version, time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.granted.IsZero() && isBefore(now, l.granted.Add(topologyAgeMax)) && (version >= l.view.knownVersion || isBefore(now, l.view.knownVersionAt.Add(topologyAgeMax)))
}

// AwaitInformed returns once Informed. Unavailable: that takes longer than the loss of a leader explains.
func (l *lease) AwaitInformed(ctx context.Context) error {
	for end := time.Now().Add(sessionWaitTimeout); !l.Informed(); {
		if err := l.AwaitSession(ctx); err != nil {
			return err
		}
		if time.Now().After(end) {
			return errs.New(errs.Unavailable, "session", "", "this node does not know which drives are up: it was stopped for a while, or is cut off from the cluster")
		}
		if !retry.Sleep(ctx, 20*time.Millisecond) {
			return errs.Wrap(errs.Unavailable, "session", "", ctx.Err())
		}
	}
	return nil
}

// isBefore reports whether now is before the end of a session or lease by both clocks. The monotonic clock stops while
// a machine is asleep, and the wall clock can be set back.
func isBefore(now, end time.Time) bool {
	return now.Before(end) && now.Round(0).Before(end.Round(0))
}

// localConfig is the configuration that the copy here has reached; 0 if there is none.
func (l *lease) localConfig() (n uint64) {
	_ = l.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) error {
		st, err := sysstate.Store(r)
		if err == nil {
			n = st.Config
		}
		return nil
	})
	return n
}

// configToReport is localConfig for the system group's leader, which may acknowledge changes up to that point as soon
// as it receives it. So nothing here may use older cached configuration afterwards.
func (l *lease) configToReport() uint64 {
	n := l.localConfig()
	l.invalidateConfigBefore(n)
	return n
}

// invalidateConfigBefore invalidates cached configurations before n.
func (l *lease) invalidateConfigBefore(n uint64) {
	for {
		old := l.config.Load()
		if n <= old || l.config.CompareAndSwap(old, n) {
			return
		}
	}
}

// ConfigMark returns a number that changes before a change of the configuration is acknowledged. Configuration that was
// read after the call is valid as long as the number stays the same. ok is false while this node has no lease on the
// configuration, and must not use its cache.
func (l *lease) ConfigMark() (mark uint64, ok bool) {
	until := l.configUntil.Load()
	return l.config.Load(), until != nil && isBefore(time.Now(), *until)
}

// ConfigView is ConfigRead for a metaclient.Client.
func (l *lease) ConfigView(fn func(sysstate.Reader) error) error {
	return l.ConfigRead(func(r pebble.Reader) error { return fn(sysstate.NewView(r)) })
}

// ConfigRead calls fn with a consistent view of this node's copy of the system group, if that copy has every change of
// the configuration that was acknowledged before the call (design rule 9). Otherwise it returns Unavailable, and the
// caller reads at the leader. The results of fn are valid only if ConfigRead returns no error.
func (l *lease) ConfigRead(fn func(r pebble.Reader) error) error {
	may := func() (floor uint64, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !isBefore(time.Now(), l.until) {
			return 0, errs.New(errs.Unavailable, "configuration", "", "this node holds no lease on the configuration now")
		}
		return l.minConfig, nil
	}
	if l.cfg.Cluster == nil {
		return errs.New(errs.Unavailable, "configuration", "", "read it at the leader, which is in this process")
	}
	floor, err := may()
	if err != nil {
		return err
	}
	var answer error
	err = l.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) error {
		view := multiraft.Snapshot(r)
		defer view.Close()
		st, err := sysstate.Store(view)
		if err != nil {
			return err
		}
		if st.Config < floor {
			return errs.New(errs.Unavailable, "configuration", "", "this node's copy of the configuration lags")
		}
		answer = fn(view)
		return nil
	})
	if err != nil {
		return errs.Wrap(errs.Unavailable, "configuration", "", err) // a drive that fails, say: the leader's is another
	}
	if _, over := may(); over != nil {
		return over // the time has passed meanwhile: also "there is none" counts no more
	}
	return answer
}

// extend records a granted session whose request was sent at the given time.
func (l *lease) extend(sent time.Time, resp *nodepb.SessionResponse) {
	l.mu.Lock()
	if sent.After(l.granted) && !l.closed {
		if sent.Sub(l.granted) >= l.cfg.Cluster.SessionTimeout {
			l.since = sent
		}
		l.granted, l.until = sent, sent.Add(time.Duration(resp.LeaseMs)*time.Millisecond)
		until := l.until
		l.configUntil.Store(&until)
		if l.expiry != nil {
			l.expiry.Stop()
		}
		l.expiry = time.AfterFunc(time.Until(sent.Add(l.cfg.Cluster.SessionTimeout)), l.onExpiry)
		if l.waiting != nil {
			close(l.waiting)
			l.waiting = nil
		}
	}
	l.minConfig = max(l.minConfig, resp.Config)
	l.invalidateConfigBefore(resp.Config)
	l.refusal, l.formatWaits = "", formatBlocker(resp)
	l.firstVersion = cmp.Or(l.firstVersion, resp.Topology)
	l.mu.Unlock()
}

func (l *lease) handleNotify(req *nodepb.NotifyRequest) {
	l.mu.Lock()
	l.minConfig = max(l.minConfig, req.Config)
	l.invalidateConfigBefore(req.Config)
	l.mu.Unlock()
	l.view.observeVersion(req.Topology)
}

// peerStatesSettled reports whether nodes that failed together with this one, as in a power cut, must be recorded as
// down by now. Until then, their drives seem to have the other copies of this drive's data. Only a leader detects that,
// and a new leader restarts its timers. So it takes two timeouts from the start of this node's session with the leader.
func (l *lease) peerStatesSettled() bool {
	if l.cfg.Cluster == nil {
		return true
	}
	if !l.connected() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.since) > 2*l.cfg.Cluster.SessionTimeout
}
