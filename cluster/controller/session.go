package controller

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/sysstate"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/pulse"
)

// lease is what this node holds of its session. Guarded by Controller.mu.
type lease struct {
	until   time.Time // the configuration may be read here until then; see isBefore
	granted time.Time // when the last renewal was sent that succeeded; zero is never
	since   time.Time // from when on the session was never over
	floor   uint64    // the configuration that the copy here must have reached
	want    uint64    // newest topology version heard of
	wantAt  time.Time // since when
	first   uint64    // the newest version when the first session was granted
	refusal string    // why the session was refused, for people
	end     *time.Timer
	waiting chan struct{} // closed when a session is granted; nil if no caller waits for one

	formatWaits string // why the newest format is not final, as the system group's leader says
}

// InSession reports whether this node has a session. Without one, it must not begin reads, because other nodes would
// not know of them.
func (c *Controller) InSession() bool { return c.cfg.Cluster == nil || c.connected() }

// sessionPatience is how long after the end of a session, or the start of the process, another one is worth waiting
// for: with a zone the system group lost its leader, and the rest elects one.
const sessionPatience = 5 * time.Second

// AwaitSession returns once this node has a session. Unavailable: it has had none for longer than the loss of a leader
// explains.
func (c *Controller) AwaitSession(ctx context.Context) error {
	for !c.InSession() {
		c.mu.Lock()
		l := &c.mu.lease
		over := c.began
		if !l.granted.IsZero() {
			over = l.granted.Add(c.cfg.Cluster.SessionTimeout)
			if isBefore(time.Now(), over) { // granted since the question
				c.mu.Unlock()
				return nil
			}
		}
		if l.waiting == nil {
			l.waiting = make(chan struct{})
		}
		waiting := l.waiting
		c.mu.Unlock()
		timer := time.NewTimer(time.Until(over.Add(sessionPatience)))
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

func (c *Controller) sessionOver() {
	if !c.connected() && c.cfg.Cluster.SessionEnded != nil {
		c.cfg.Cluster.SessionEnded()
	}
}

// Readers returns the nodes that may be reading objects that were found before the call: nodes that are up, and nodes
// whose session may not have expired although they are recorded as down or removed. Errors: Unavailable, ctx's.
func (c *Controller) Readers(ctx context.Context) ([]cluster.NodeID, error) {
	t, err := c.readTopology(ctx)
	if err != nil {
		return nil, err
	}
	c.publish(t)
	var out []cluster.NodeID
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range t.Nodes {
		since, ok := c.mu.downs[n.ID]
		if n.State == cluster.NodeActive || !ok || time.Since(since) < c.cfg.Cluster.SessionTimeout {
			out = append(out, n.ID)
		}
	}
	slices.Sort(out)
	return out, nil
}

// noteDowns keeps since when this process has seen nodes and drives that are not there. The caller holds c.mu.
func (c *Controller) noteDowns(t *cluster.Topology) {
	for id, d := range t.Drives {
		if d.State == cluster.DriveActive {
			delete(c.mu.lost, id)
		} else if _, ok := c.mu.lost[id]; !ok {
			c.mu.lost[id] = time.Now()
		}
	}
	for id, n := range t.Nodes {
		if n.State == cluster.NodeActive {
			if _, was := c.mu.downs[id]; was {
				c.mu.backs[id] = time.Now()
			}
			delete(c.mu.downs, id)
		} else if _, ok := c.mu.downs[id]; !ok {
			c.mu.downs[id] = time.Now()
		}
	}
}

// connected reports whether the system group's leader granted a session a short while ago.
func (c *Controller) connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.mu.lease
	return !l.granted.IsZero() && isBefore(time.Now(), l.granted.Add(c.cfg.Cluster.SessionTimeout))
}

// informedFor is for how long a topology is recent enough to commit writes by it. With the time that a commit takes it
// is less than goneFor.
const informedFor = goneFor / 2

// Informed reports whether this node's knowledge of the drives is recent enough to commit writes that rely on them.
// After a process was suspended or a machine slept, it is not: placement groups may have ended meanwhile. The next
// session updates it.
func (c *Controller) Informed() bool {
	if c.cfg.Cluster == nil {
		return true
	}
	version, now := c.Topology().Version, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.mu.lease
	return !l.granted.IsZero() && isBefore(now, l.granted.Add(informedFor)) && (version >= l.want || isBefore(now, l.wantAt.Add(informedFor)))
}

// AwaitInformed returns once Informed. Unavailable: that takes longer than the loss of a leader explains.
func (c *Controller) AwaitInformed(ctx context.Context) error {
	for end := time.Now().Add(sessionPatience); !c.Informed(); {
		if err := c.AwaitSession(ctx); err != nil {
			return err
		}
		if time.Now().After(end) {
			return errs.New(errs.Unavailable, "session", "", "this node does not know which drives are up: it was stopped for a while, or is cut off from the cluster")
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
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

// heardOf notes that there is a topology of this version.
func (c *Controller) heardOf(version uint64) {
	if c.cfg.Cluster == nil {
		return
	}
	c.mu.Lock()
	l := &c.mu.lease
	if version <= l.want {
		c.mu.Unlock()
		return
	}
	l.want, l.wantAt = version, time.Now()
	c.mu.Unlock()
	poke(c.poked)
}

// sessionLoop keeps this node's session with the system group's leader, wherever that is.
func (c *Controller) sessionLoop(ctx context.Context) {
	retry := min(c.cfg.Cluster.SessionEvery, 250*time.Millisecond)
	timer := time.NewTimer(0)
	defer timer.Stop()
	announced := time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		ok := c.renew(ctx)
		if ok {
			timer.Reset(pulse.Within(c.cfg.Cluster.SessionEvery))
			continue
		}
		if !c.connected() && time.Since(announced) >= c.cfg.Cluster.SessionEvery {
			c.announce(ctx)
			announced = time.Now()
		}
		timer.Reset(retry)
	}
}

// renew asks for one more session, at up to two nodes: the leader as known, and the one that this one names.
func (c *Controller) renew(ctx context.Context) bool {
	c.cl.call <- struct{}{}
	defer func() { <-c.cl.call }()
	if c.cl.gone {
		return true // a goodbye is not taken back
	}
	to := c.systemLeader()
	for range 2 {
		if to == "" || ctx.Err() != nil {
			return false
		}
		sent := time.Now()
		req := c.tellSpaces(&nodepb.SessionRequest{Hello: c.hello(), Topology: c.Topology().Version, Config: c.configTold(), JoinedMs: c.cl.joinedMS.Load()})
		if req.JoinedMs == 0 {
			req.DriveIds = c.cl.foundDrives
		}
		resp, err := c.askSession(ctx, to, req)
		if err != nil {
			c.sessionFailed(ctx, to, err)
			return false
		}
		if resp.Granted {
			c.sessionGranted(sent, resp)
			return true
		}
		if resp.Rejected != "" {
			c.stayOut(resp.Rejected)
			return true
		}
		next := cluster.NodeID(resp.SystemLeader)
		c.peers.hint(next)
		if next == to {
			return false
		}
		to = next
	}
	return false
}

func (c *Controller) askSession(ctx context.Context, to cluster.NodeID, req *nodepb.SessionRequest) (*nodepb.SessionResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if to == c.cfg.Node {
		return c.session(ctx, req)
	}
	conn, err := c.cfg.Cluster.Conn(to)
	if err != nil {
		return nil, err
	}
	sent, wall := time.Now(), c.cfg.Now()
	resp, err := nodepb.NewMemberClient(conn).Session(ctx, req)
	if err == nil {
		c.compareClocks(wall, time.Since(sent), resp.ClocksMs)
	}
	return resp, err
}

// compareMax is the longest call whose response is precise enough to compare clocks.
const compareMax = 2 * time.Second

// compareClocks passes on the clock readings that the system group's leader reports, its own and other nodes'. A node
// that leads nothing has no other source for them.
func (c *Controller) compareClocks(asked time.Time, took time.Duration, clocks map[string]int64) {
	if took > compareMax {
		return
	}
	for id, ms := range clocks {
		if id != string(c.cfg.Node) {
			c.cfg.Groups.NoteClock(cluster.NodeID(id), time.UnixMilli(ms).Sub(asked.Round(0).Add(took/2)))
		}
	}
}

// clocksHere returns the clock readings that this node has received.
func (c *Controller) clocksHere() map[string]int64 {
	clocks := map[string]int64{}
	for id, t := range c.cfg.Groups.Clocks() {
		clocks[string(id)] = t.UnixMilli()
	}
	clocks[string(c.cfg.Node)] = c.cfg.Now().UnixMilli()
	return clocks
}

func (c *Controller) sessionGranted(sent time.Time, resp *nodepb.SessionResponse) {
	c.mu.Lock()
	l := &c.mu.lease
	if sent.After(l.granted) && !c.mu.closed {
		if sent.Sub(l.granted) >= c.cfg.Cluster.SessionTimeout {
			l.since = sent
		}
		l.granted, l.until = sent, sent.Add(time.Duration(resp.LeaseMs)*time.Millisecond)
		until := l.until
		c.configUntil.Store(&until)
		if l.end != nil {
			l.end.Stop()
		}
		l.end = time.AfterFunc(time.Until(sent.Add(c.cfg.Cluster.SessionTimeout)), c.sessionOver)
		if l.waiting != nil {
			close(l.waiting)
			l.waiting = nil
		}
	}
	l.floor = max(l.floor, resp.Config)
	c.forgetBefore(resp.Config)
	l.refusal, l.formatWaits = "", resp.FormatWaits
	l.first = cmp.Or(l.first, resp.Topology)
	c.mu.Unlock()
	c.cl.joinedMS.CompareAndSwap(0, resp.JoinedMs)
	c.seal(cluster.Format(resp.Seal))
	c.note("session", slog.LevelInfo, "")
	c.heardOf(resp.Topology)
	c.hearSpaces(resp)
	c.readyOnce()
}

func (c *Controller) sessionFailed(ctx context.Context, to cluster.NodeID, err error) {
	if ctx.Err() != nil {
		return
	}
	c.peers.mu.Lock()
	if c.peers.leader == to {
		c.peers.leader = ""
	}
	c.peers.mu.Unlock()
	if refused(err) || errs.Is(err, errs.AccessDenied) {
		c.mu.Lock()
		c.mu.lease.refusal = err.Error()
		c.mu.Unlock()
		c.noteErr("session", "the cluster does not take this node: "+err.Error())
		return
	}
	if !c.connected() {
		c.note("session", slog.LevelWarn, fmt.Sprintf("no session with the system group's leader (node %s)", to))
	}
}

// goodbye records this node as down before it stops, so that other nodes do not call it in vain.
func (c *Controller) goodbye() {
	c.cl.call <- struct{}{} // no renewal is in progress now, which could arrive after the goodbye
	defer func() { <-c.cl.call }()
	c.cl.gone = true
	if !c.connected() || len(c.OtherNodes()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err := c.askSession(ctx, c.systemLeader(), &nodepb.SessionRequest{Hello: c.hello(), Goodbye: true})
	if err != nil {
		c.log.Info("stopping without a goodbye", "err", err)
	}
}

// configHere is the configuration that the copy here has reached; 0 if there is none.
func (c *Controller) configHere() (n uint64) {
	_ = c.cfg.Groups.ReadLocal(cluster.SystemGroup, func(r pebble.Reader) error {
		st, err := sysstate.Store(r)
		if err == nil {
			n = st.Config
		}
		return nil
	})
	return n
}

// configTold is configHere for the system group's leader, which may acknowledge changes up to that point as soon as it
// receives it. So nothing here may use older cached configuration afterwards.
func (c *Controller) configTold() uint64 {
	n := c.configHere()
	c.forgetBefore(n)
	return n
}

// forgetBefore invalidates cached configurations before n.
func (c *Controller) forgetBefore(n uint64) {
	for {
		old := c.config.Load()
		if n <= old || c.config.CompareAndSwap(old, n) {
			return
		}
	}
}

// ConfigMark returns a number that changes before a change of the configuration is acknowledged. Configuration that was
// read after the call is valid as long as the number stays the same. ok is false while this node has no lease on the
// configuration, and must not use its cache.
func (c *Controller) ConfigMark() (mark uint64, ok bool) {
	until := c.configUntil.Load()
	return c.config.Load(), until != nil && isBefore(time.Now(), *until)
}

// ConfigRead calls fn with a consistent view of this node's copy of the system group, if that copy has every change of
// the configuration that was acknowledged before the call (design rule 9). Otherwise it returns Unavailable, and the
// caller reads at the leader. The results of fn are valid only if ConfigRead returns no error.
func (c *Controller) ConfigRead(fn func(r pebble.Reader) error) error {
	may := func() (floor uint64, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		l := &c.mu.lease
		if !isBefore(time.Now(), l.until) {
			return 0, errs.New(errs.Unavailable, "configuration", "", "this node holds no lease on the configuration now")
		}
		return l.floor, nil
	}
	if c.cfg.Cluster == nil {
		return errs.New(errs.Unavailable, "configuration", "", "read it at the leader, which is in this process")
	}
	floor, err := may()
	if err != nil {
		return err
	}
	var answer error
	err = c.cfg.Groups.ReadLocal(cluster.SystemGroup, func(r pebble.Reader) error {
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

// AwaitConfig returns once no gateway uses a configuration before config. Only then may a change be acknowledged. It
// may be repeated. Errors: Unavailable, Timeout, ctx's.
func (c *Controller) AwaitConfig(ctx context.Context, config uint64) error {
	if c.cfg.Cluster == nil || config == 0 {
		return nil
	}
	for {
		err := c.awaitAt(ctx, c.systemLeader(), config)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errs.Wrap(errs.Unavailable, "configuration", "", err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (c *Controller) awaitAt(ctx context.Context, to cluster.NodeID, config uint64) error {
	if to == c.cfg.Node {
		return c.awaitConfig(ctx, config)
	}
	if to == "" {
		return errs.New(errs.Unavailable, "configuration", "", "the system group has no leader now")
	}
	conn, err := c.cfg.Cluster.Conn(to)
	if err != nil {
		return err
	}
	// More than the longest wait there, less than for ever.
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Cluster.SessionTimeout+2*callTimeout)
	defer cancel()
	_, err = nodepb.NewMemberClient(conn).AwaitConfig(ctx, &nodepb.AwaitConfigRequest{Config: config})
	return err
}

// atSystemLeader reads the system group linearizably if its leader is on this node. Otherwise, it returns NotLeader.
func (c *Controller) atSystemLeader(ctx context.Context, fn func(r pebble.Reader) error) error {
	return c.cfg.Groups.Read(ctx, cluster.SystemGroup, func(r pebble.Reader) error {
		view := multiraft.Snapshot(r)
		defer view.Close()
		return fn(view)
	})
}

// fetchTopology asks the system group's leader for the topology as it is now. Errors: Unavailable, Timeout.
func (c *Controller) fetchTopology(ctx context.Context) (t *cluster.Topology, err error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for {
		to := c.systemLeader()
		if to == c.cfg.Node {
			err = c.atSystemLeader(ctx, func(r pebble.Reader) (err error) {
				t, err = sysstate.Topology(r)
				return err
			})
		} else {
			t, err = c.askTopology(ctx, to)
		}
		if err == nil {
			return t, nil
		}
		select {
		case <-ctx.Done():
			return nil, errs.Wrap(errs.Unavailable, "topology", "", err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (c *Controller) askTopology(ctx context.Context, to cluster.NodeID) (*cluster.Topology, error) {
	if to == "" {
		return nil, errs.New(errs.Unavailable, "topology", "", "the system group has no leader now")
	}
	conn, err := c.cfg.Cluster.Conn(to)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := nodepb.NewMemberClient(conn).Topology(ctx, &nodepb.TopologyRequest{})
	if err != nil {
		return nil, err
	}
	return sysstate.DecodeTopology(resp.Topology)
}
