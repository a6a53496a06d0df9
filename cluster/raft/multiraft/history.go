package multiraft

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Raft trusts a group's only voter: it elects itself, and overwrites the logs of the others. But a drive that was put
// back from a snapshot may be the only voter by an outdated configuration, and starts.go cannot detect that if the
// drive was not started in between. So in a single-node store, each replica is compared with those of its group that
// run already, before it starts:
//
//   - Until the store serves (ContinueAlone), the newest log wins. A replica that would prevent that is excluded.
//   - From then on, the group keeps its history, because clients have seen it.
//   - A replica that loses, and has committed entries that the winner lacks, is banned as after a recovery. So its
//     metadata is set aside (archive.go), and the data that only it names stays on the drives.

// logSummary is what a comparison needs to know about the log of a replica.
type logSummary struct {
	r      *replica
	end    raft.Log // the last command or configuration. An election adds neither, and must not make a log newer
	timeMS int64    // of the last command
	config configuration
	setBy  raft.Log // the entry of config, unless the log no longer has it
}

// summarizeLog reads the end of a replica's log and, if withConfig is set, its latest configuration.
func (r *replica) summarizeLog(withConfig bool) (logSummary, error) {
	r.mu.Lock()
	m := r.mu.marker
	r.mu.Unlock()
	h := logSummary{r: r, end: raft.Log{Index: m.Point.Index, Term: m.Point.Term}, timeMS: r.timeMS.Load(), config: m.Config}
	last, _ := r.view.Last()
	for i := last; i > m.Point.Index; i-- {
		var l raft.Log
		if err := (logs{r.view, r}).GetLog(i, &l); err != nil {
			return h, err
		}
		if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration {
			continue
		}
		if l.Index > h.end.Index {
			h.end = l
		}
		if l.Type == raft.LogConfiguration && h.setBy.Index == 0 {
			h.config, h.setBy = toConfiguration(l.Index, raft.DecodeConfiguration(l.Data)), l
		}
		if e, err := decodeEntry(&l); l.Type == raft.LogCommand && err == nil {
			h.timeMS = max(h.timeMS, e.TimeMS)
			if !withConfig || h.setBy.Index != 0 {
				break
			}
		}
	}
	return h, nil
}

// has reports whether an entry of another replica is in this log, as far as that can still be told. A drive that was
// put back repeats terms, so the data is compared, too.
func (h logSummary) has(other raft.Log) bool {
	var l raft.Log
	if h.r.view.GetLog(other.Index, &l) == nil {
		return l.Term == other.Term && (other.Data == nil || bytes.Equal(l.Data, other.Data))
	}
	m := h.r.markerPoint()
	return other.Index <= m.Index && other.Term <= m.Term
}

// hasVoter reports whether another replica is a voter by this configuration.
func (h logSummary) hasVoter(o logSummary) bool { return slices.Contains(h.config.voters(), o.r.id) }

// isOnlyVoter reports whether the replica is the only voter by its own configuration.
func (h logSummary) isOnlyVoter() bool {
	return slices.Equal(h.config.voters(), []topology.ReplicaID{h.r.id})
}

// outdatedBy reports whether o is newer, and Raft would not let it win.
func (h logSummary) outdatedBy(o logSummary) bool {
	member := slices.ContainsFunc(o.config.Servers, func(s server) bool { return s.ID == o.r.id })
	if h.hasVoter(o) || !member || h.has(o.end) {
		return false
	}
	byLog := cmp.Or(cmp.Compare(h.end.Term, o.end.Term), cmp.Compare(h.end.Index, o.end.Index))
	if !o.hasVoter(h) { // each has continued without the other, so their terms say little
		return h.isOnlyVoter() && cmp.Or(cmp.Compare(h.timeMS, o.timeMS), byLog) < 0
	}
	return byLog < 0 && (h.isOnlyVoter() || o.hasVoter(o) && len(o.config.voters()) == 2)
}

// exceeds reports whether the replica has committed entries that o lacks. The last entries of a leader whose drive
// failed are not among them: Raft replaces those.
func (h logSummary) exceeds(o logSummary) bool {
	var applied raft.Log
	if (logs{h.r.view, h.r}).GetLog(h.r.applied.Load(), &applied) == nil && applied.Type != raft.LogNoop && !o.has(applied) {
		return true
	}
	// After a crash, the state lags. But the log still shows whether the replica became a voter that o does not know of.
	return h.config.Index > o.config.Index || h.setBy.Index != 0 && !o.has(h.setBy) || h.isOnlyVoter() && !o.has(h.end)
}

// compareHistories compares a replica that is about to run with the others of its group, and excludes those that must
// not run beside it, or the replica itself, which it reports. The caller holds the host's lock.
func (r *replica) compareHistories() (excluded bool) {
	if r.h.cfg.Remote != nil || r.markerPoint().Index == 0 {
		return false
	}
	for _, o := range r.g.replicas() {
		if r.isCut.Load() || o.markerPoint().Index == 0 || len(o.voters()) > 2 || !o.ds.users.Enter() {
			continue
		}
		v, err := unlessFailed(o.ds, func(*pebble.DB) (comparisonResult, error) {
			return unlessFailed(r.ds, func(*pebble.DB) (comparisonResult, error) { return r.compareWith(o) })
		})
		o.ds.users.Leave()
		if err != nil { // a drive has failed, or a log was truncated just now
			r.h.cfg.Logger.Warn("failed to compare metadata replicas", "replica", r.id, "with", o.id, "err", err)
		} else if v.loser != nil {
			v.loser.exclude(v.ban)
			excluded = v.loser == r
		}
	}
	return excluded
}

// comparisonResult is the result of a comparison. The zero value lets both replicas run.
type comparisonResult struct {
	loser *replica
	ban   bool
}

// compareWith compares a replica that is about to run with one that runs.
func (r *replica) compareWith(o *replica) (comparisonResult, error) {
	var mine, theirs logSummary
	for _, withConfig := range []bool{false, true} { // a normal start reads only the ends
		var err1, err2 error
		mine, err1 = r.summarizeLog(withConfig)
		theirs, err2 = o.summarizeLog(withConfig)
		if err := cmp.Or(err1, err2); err != nil || mine.end.Index == theirs.end.Index && mine.has(theirs.end) {
			return comparisonResult{}, err
		}
	}
	serves := r.h.pairs.allowed.Load() && o.isCurrent()
	switch {
	case !serves && theirs.outdatedBy(mine):
		return comparisonResult{o, theirs.exceeds(mine)}, nil
	case !serves && mine.outdatedBy(theirs), mine.isOnlyVoter() && (serves || theirs.isOnlyVoter()):
		return comparisonResult{r, mine.exceeds(theirs)}, nil
	case (serves || theirs.isOnlyVoter()) && mine.exceeds(theirs):
		return comparisonResult{r, true}, nil
	case mine.isOnlyVoter() && theirs.exceeds(mine):
		return comparisonResult{o, true}, nil
	}
	return comparisonResult{}, nil
}

// exclude stops a replica whose log contradicts that of another one, and reports it as lost. Nothing on its drive
// changes. The caller holds the host's lock.
func (r *replica) exclude(ban bool) {
	why := errs.New(errs.Foreign, "multiraft.start", string(r.id), "its drive was put back from a snapshot, and another drive has later changes")
	if ban {
		why = errs.New(errs.Foreign, "multiraft.start", string(r.id), "it has changes that its group lacks, because a drive was put back from a snapshot")
		r.h.outs.add(r.g.id, []topology.ReplicaID{r.id})
	}
	if r.raft == nil {
		r.abandon(why)
	} else {
		r.cut(why)
	}
	select {
	case <-r.stopped:
	case <-r.ds.failed:
	case <-time.After(closePatience):
		return // it shows as failed
	}
	r.ds.mu.Lock()
	delete(r.ds.mu.replicas, r.g.id)
	r.ds.mu.Unlock()
	r.ds.setLost(r.g.id, r.id, why)
}
