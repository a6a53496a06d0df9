package multiraft

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A drive that was set back, for example to an old image, has forgotten votes and entries on which others rely. raft
// cannot detect that: a replica on the drive would vote again, or be elected without entries that it acknowledged. So
// drives identify each other by their starts.
//
// Each start of a drive is counted and gets a random mark. The drive keeps the marks of its recent starts. A message
// names the start of the sender's drive that sends it, and the start of the receiver's drive for which it is meant. The
// receiver accepts the message only if it is meant for the receiver's current start, and is from the start that the
// receiver durably remembers of the sender. So a response can come only from the start that was asked, and does not
// have to name one itself. Otherwise, the response is a meeting: it names the receiver's current start, and the start
// that the receiver remembers of the sender. A drive that is told of a start of its own looks for it among its marks:
//
//   - If it is there, the drive has been restarted since. The drive repeats the message and names the start that it was
//     told. This shows that the message is from a later start, and the other drive remembers the new start instead.
//   - If it is not there, the drive was set back. This is detected even if the drive has been started so often since
//     that its count is higher than the one that others remember. Or the others have met another copy of the drive
//     first.
//
// A copy of a running drive can name all starts, too. So before another start replaces the one that is remembered, the
// old one is asked whether it still runs, by the same way as messages for it. If it does, the copy is rejected.
//
// A rejected drive never acts again (driveStore.refuse). A drive that remembers nothing of another one accepts it. It
// also accepts a sender that does not name its start, because that is from a release without starts. When a drive has
// started, it informs the others immediately, while it grants no votes yet (Config.VoteHold). So they can object first,
// and will remember the start. Counting starts cannot detect an image that was taken during the drive's last start:
// checkpoints.go does that.

// Start identifies one start of a drive.
type Start = topology.DriveStart

const (
	marksMax     = 256 // marks of its latest starts that a drive keeps
	meetingTries = 5   // attempts to send a message that ends in a meeting: once more for what each side learns, for a checkpoint, and for a start in between
	meetingsMax  = 64  // peers in other processes that a drive informs of its start; the others learn of it from the first message
)

// Rows of the log.
const (
	startName  = "start"
	seenPrefix = "seen/"
)

// startRow is what a drive knows about its own starts.
type startRow struct {
	Format  int      `json:"format"`
	Log     uint64   `json:"log"`
	Count   uint64   `json:"count"`
	Marks   []uint64 `json:"marks"` // of the latest starts; the last one belongs to Count
	Refused string   `json:"refused,omitempty"`

	// Checkpoints has the number that each of the latest starts has reached; the last one belongs to Count. A release
	// without checkpoints drops the list.
	Checkpoints []uint64 `json:"checkpoints,omitempty"`
	Accepted    uint64   `json:"accepted,omitempty"`   // the start in which a rollback was last accepted
	Unrecorded  bool     `json:"unrecorded,omitempty"` // see Host.AdoptImage
}

// seenRow is what a drive remembers about another one.
type seenRow struct {
	Format int   `json:"format"`
	Start  Start `json:"start"`
}

// starts is what a drive knows about starts, its own and those of other drives.
type starts struct {
	own     startRow // as of the current start
	self    Start
	seen    atomic.Pointer[map[uint64]Start] // by Log: what is durably remembered about other drives
	meeting lock                             // held to change seen

	refused atomic.Pointer[errs.Error] // set once the drive is rejected and must not act any more
	once    sync.Once                  // for shutOut
	told    sync.Once                  // for informing the owner
}

// beginStart counts this start of the drive. log is the ID of the pairing of its stores, which is different for each
// log.
func (ds *driveStore) beginStart(log string) error {
	id, err := strconv.ParseUint(log, 16, 64)
	if err != nil {
		return errs.Wrap(errs.Corrupt, "multiraft.start", ds.d.Dir, err)
	}
	s := &ds.starts
	s.meeting = make(lock, 1)
	row, err := ds.log.Meta(startName)
	if err == nil && row != nil {
		err = parseRow(row, &s.own)
	}
	if err != nil {
		return err
	}
	if s.own.Log != id {
		s.own = startRow{Format: rowFormat, Log: id}
	}
	s.own.Count++
	s.own.Marks = append(s.own.Marks, rand.Uint64())
	s.own.Marks = s.own.Marks[max(0, len(s.own.Marks)-marksMax):]
	s.self = Start{Log: id, Count: s.own.Count, Mark: s.own.Marks[len(s.own.Marks)-1]}
	if err := ds.loadCheckpoints(); err != nil {
		return err
	}
	if s.own.Refused != "" && !ds.d.IgnoreRefusal {
		s.refused.Store(ds.refusal(s.own.Refused))
	}
	if err := ds.log.SetMeta(startName, encodeRow(s.own)); err != nil {
		return err
	}
	rows, err := ds.log.MetaPrefix(seenPrefix)
	if err != nil {
		return err
	}
	seen := map[uint64]Start{}
	for _, b := range rows {
		var r seenRow
		if err := parseRow(b, &r); err != nil {
			return err
		}
		seen[r.Start.Log] = r.Start
	}
	s.seen.Store(&seen)
	return nil
}

// remembers returns what the drive remembers about another one, or the zero Start.
func (ds *driveStore) remembers(log uint64) Start { return (*ds.starts.seen.Load())[log] }

// contradicts returns why a start that others remember of this drive shows that the drive was set back, or "" if it
// does not.
func (ds *driveStore) contradicts(s Start) string {
	own := &ds.starts.own
	if s.Log != own.Log || s == ds.starts.self {
		return ""
	}
	at := len(own.Marks) - 1 - int(own.Count-s.Count)
	switch {
	case s.Count > own.Count:
		return fmt.Sprintf("an old image of it was put back: it counts %d starts, others have seen %d", own.Count, s.Count)
	case own.Count-s.Count >= uint64(len(own.Marks)) || own.Marks[at] == s.Mark:
		return "" // older than all starts that the drive knows, or one of its own
	}
	return fmt.Sprintf("an old image of it was put back, or it is a copy: its start %d is not the one that others have seen", s.Count)
}

// remember durably records a start of another drive, provided that was is what the drive remembers until then.
func (ds *driveStore) remember(ctx context.Context, was, now Start) error {
	late := errs.New(errs.Unavailable, "multiraft.start", ds.d.Dir, "another start of a drive was heard of meanwhile")
	select {
	case ds.starts.meeting <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if have := ds.remembers(now.Log); have != was {
		ds.starts.meeting.Unlock()
		if have == now {
			return nil
		}
		return late
	}
	if !ds.users.Enter() {
		ds.starts.meeting.Unlock()
		return errs.New(errs.Closed, "multiraft.start", ds.d.Dir, "")
	}
	done := make(chan error, 1)
	go func() { // a drive that hangs must not block the caller
		defer ds.users.Leave()
		defer ds.starts.meeting.Unlock()
		err := ds.log.SetMeta(fmt.Sprintf("%s%016x", seenPrefix, now.Log), encodeRow(seenRow{rowFormat, now}))
		if err == nil {
			seen := maps.Clone(*ds.starts.seen.Load())
			seen[now.Log] = now
			ds.starts.seen.Store(&seen)
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ---- the rejected drive ----

func (ds *driveStore) refusal(why string) *errs.Error {
	return errs.New(errs.Foreign, "multiraft.start", ds.d.Dir, why)
}

// isRefused returns why the drive must not act any more, or nil.
func (ds *driveStore) isRefused() error {
	if e := ds.starts.refused.Load(); e != nil {
		return e
	}
	return nil
}

// refuse permanently ends the drive's part in everything, because it is not the drive that others remember. It does not
// wait.
func (ds *driveStore) refuse(why string) { ds.shutOut(why, true) }

// reject is refuse until the drive is started again.
func (ds *driveStore) reject(why string) { ds.shutOut(why, false) }

func (ds *driveStore) shutOut(why string, permanently bool) {
	ds.starts.once.Do(func() {
		err := ds.refusal(why)
		ds.starts.refused.Store(err) // before the cut, so that no replica starts after it
		ds.h.driveLogger(ds.d).Error("drive rejected, because it is not the one that other drives remember", "dir", ds.d.Dir, "err", why)
		groups := ds.cutAll(err)
		if !permanently {
			ds.tellRefused()
		} else if ds.users.Enter() {
			go func() {
				defer ds.users.Leave()
				row := ds.starts.own
				row.Refused = why
				if err := ds.log.SetMeta(startName, encodeRow(row)); err != nil {
					ds.h.driveLogger(ds.d).Warn("failed to record on the drive that it is rejected, the next start will detect it again", "err", err)
				}
				ds.tellRefused()
			}()
		}
		for _, g := range groups {
			ds.h.kick(g, true)
		}
	})
}

// tellRefused informs the drive's owner, once, if the drive is rejected.
func (ds *driveStore) tellRefused() {
	if err := ds.isRefused(); err != nil && ds.d.SetBack != nil {
		ds.starts.told.Do(func() { go ds.d.SetBack(err) }) // it may call the host, even while that is being closed
	}
}

// ---- meetings ----

const opMeeting = "multiraft.meeting"

// meetingError completes a meeting with its text.
func meetingError(m topology.Meeting) error {
	m.Err = errs.New(errs.Foreign, opMeeting, "", "the message is of another start of a drive")
	return &m
}

// IsMeeting reports whether an error is a response to the sending replica, and not an error of the network in between:
// the same message would get it again.
func IsMeeting(err error) bool {
	_, ok := meetingOf(err)
	return ok
}

func meetingOf(err error) (m topology.Meeting, ok bool) {
	if typed, ok := errors.AsType[*topology.Meeting](err); ok {
		return *typed, true
	}
	return m, false
}

// hears returns an error for a message that is not between the current starts of both sides.
func (r *replica) hears(ctx context.Context, e *Envelope) error {
	if e.By.Log == 0 || e.For == r.ds.starts.self && e.By == r.ds.remembers(e.By.Log) {
		return nil
	}
	ds := r.ds
	if r.isCut.Load() { // its drive may have been restarted since
		return errGone(opMeeting, r.id)
	}
	if ds.d.Pair { // meetHere and history.go have compared the two
		return nil
	}
	if why := ds.contradicts(e.For); why != "" {
		ds.refuse(why)
		return errGone(opMeeting, r.id)
	}
	if !ds.compareCheckpoint(Checkpoint{Start: e.For, Number: e.ForCheckpoint}) {
		return errGone(opMeeting, r.id)
	}
	m := topology.Meeting{Mine: ds.starts.self}
	known, last := ds.remembers(e.By.Log), ds.lastKnownBeside(e.By)
	if known != e.By && (last.Start == Start{} || e.By.Count > last.Start.Count && e.Before == last.Start) {
		if m.Twice = last.Start.Log != 0 && r.runs(ctx, e.From, last.Start); !m.Twice {
			if err := ds.remember(ctx, known, e.By); err != nil {
				return err
			}
			known = e.By
		}
	}
	if known != e.By {
		m.Yours, m.Checkpoint = last.Start, last.Number
	} else if e.For == m.Mine {
		return nil
	}
	return meetingError(m)
}

// runs asks a replica whether a given start of its drive still runs.
func (r *replica) runs(ctx context.Context, id topology.ReplicaID, s Start) bool {
	w, e := (&trans{r}).route(raft.ServerID(id))
	if w == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, r.h.cfg.HeartbeatTimeout/4) // a receiver of a vote request needs as much time again
	defer cancel()
	e.For = s
	_, err := w.to.ConfirmTerm(ctx, e)
	m, met := meetingOf(err)
	return err == nil || met && m.Mine == s
}

// learns evaluates what an error says about the receiver's start and about what the receiver remembers. It corrects the
// message's envelope and reports whether to send the message again.
func (r *replica) learns(ctx context.Context, e *Envelope, err error, try int) bool {
	m, ok := meetingOf(err)
	if m.Banned {
		r.yieldToBan()
		return false
	}
	if !ok || try >= meetingTries || r.isCut.Load() {
		return false
	}
	ds := r.ds
	why := ds.contradicts(m.Yours)
	if m.Twice {
		why = "it is a copy: the drive it was copied from is running"
	}
	if why != "" {
		ds.refuse(why)
		return false
	}
	if !ds.compareCheckpoint(Checkpoint{Start: m.Yours, Number: m.Checkpoint}) {
		return false
	}
	e.Before = m.Yours
	r.places.put(e.To, m.Mine.Log)
	known, last := ds.remembers(m.Mine.Log), ds.lastKnownBeside(m.Mine)
	if known != m.Mine && last.Start != (Start{}) && (e.For != last.Start || e.ForCheckpoint < last.Number) {
		e.For, e.ForCheckpoint = last.Start, last.Number // the receiver must see it before its current start is accepted
		return true
	}
	e.For, e.ForCheckpoint = m.Mine, 0
	return known == m.Mine || ds.remember(ctx, known, m.Mine) == nil
}

// places records on which drives, identified by their logs, the peers of a replica are. The zero value is ready to use.
type places struct {
	mu sync.Mutex
	at atomic.Pointer[map[topology.ReplicaID]uint64]
}

func (p *places) get(id topology.ReplicaID) uint64 {
	if m := p.at.Load(); m != nil {
		return (*m)[id]
	}
	return 0
}

func (p *places) put(id topology.ReplicaID, log uint64) {
	if p.get(id) == log {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m := map[topology.ReplicaID]uint64{}
	if old := p.at.Load(); old != nil {
		m = maps.Clone(*old)
	}
	m[id] = log
	p.at.Store(&m)
}

// ---- announcing a start ----

// meetHere compares the drive, none of whose replicas runs yet, with what its owner and the other open drives know of it.
func (ds *driveStore) meetHere() {
	if ds.isRefused() != nil {
		return
	}
	if ds.starts.own.Unrecorded {
		ds.reportRollback("an old image of it was put back, and a recovery has accepted it", true)
	}
	if !ds.compareCheckpoint(ds.d.Witnessed) {
		return
	}
	for _, o := range ds.h.openDrives() {
		if !ds.compareWithMemoryOf(o) {
			return
		}
		if !o.compareWithMemoryOf(ds) {
			continue
		}
		for _, pair := range [][2]*driveStore{{ds, o}, {o, ds}} {
			ds.h.spawn(func() { // in the background, so that a drive that hangs blocks nothing; the first message does the same
				ctx, cancel := context.WithTimeout(context.Background(), closePatience)
				defer cancel()
				other := pair[1].starts.self
				_ = pair[0].remember(ctx, pair[0].remembers(other.Log), other)
			})
		}
	}
}

// compareWithMemoryOf reports whether the drive may still act, given what another one remembers of it.
func (ds *driveStore) compareWithMemoryOf(o *driveStore) bool {
	witnessed := o.witnessedOf(ds.d.ID)
	switch why := ds.contradicts(o.remembers(ds.starts.self.Log)); {
	case why == "":
	case ds.d.Pair || witnessed.Sole:
		ds.reportRollback(why, witnessed.Sole)
	default:
		ds.refuse(why)
	}
	return ds.compareCheckpoint(witnessed)
}

// meetElsewhere informs drives in other processes of this drive's start. It ignores those that do not respond in time.
func (ds *driveStore) meetElsewhere() {
	if ds.h.cfg.Remote == nil {
		return
	}
	ds.mu.Lock()
	reps := make([]*replica, 0, len(ds.mu.replicas))
	for _, r := range ds.mu.replicas {
		reps = append(reps, r)
	}
	ds.mu.Unlock()
	slices.SortFunc(reps, func(a, b *replica) int { return int(a.g.id) - int(b.g.id) }) // the system group, which has the most peers, comes first
	left := meetingsMax
	for _, r := range reps {
		if left == 0 {
			return
		}
		if r.isCut.Load() || r.raft == nil {
			continue
		}
		for _, s := range r.configuration().Servers {
			id := topology.ReplicaID(s.ID)
			if ds.h.replica(id) != nil || left == 0 {
				continue
			}
			left--
			r.spawn(func() {
				ctx, cancel := context.WithTimeout(r.ctx, max(ds.h.cfg.VoteHold, time.Millisecond))
				defer cancel()
				if w, e := (&trans{r}).route(s.ID); w != nil {
					_, _ = w.ConfirmTerm(ctx, e)
				}
			})
		}
	}
}
