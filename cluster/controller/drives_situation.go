package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// diagnosis is why a slot has no open drive, if a topology.SituationKind describes that.
type diagnosis struct {
	topology.Situation
	err         error // with all details; may be nil
	replaceable bool  // 'cairn drive replace' would be accepted
}

// diagnose returns the situation of a drive that has failed, or cannot be read or opened.
func diagnose(err error) diagnosis {
	d := diagnosis{Kind: causeOf(err).situation, err: err}
	switch d.Kind {
	case topology.SituationReadOnly:
		if !errors.Is(err, syscall.EROFS) {
			d.Kind = topology.SituationDenied
		}
	case topology.SituationFailed, topology.SituationNoSpace, topology.SituationShortage, topology.SituationRefused:
		d.Reason = innermostCause(err)
	}
	return d
}

// Describer puts situations into words, for the log and for refusals. The words are those of the status, whose package
// is in a higher layer: conditions.DriveWords.
type Describer interface {
	// Describe returns the words that follow the name of the drive: its state, and what to do.
	Describe(topology.Situation) string
}

func (cfg *Config) describe(s topology.Situation) string {
	if cfg.Describer == nil {
		return string(s.Kind)
	}
	return cfg.Describer.Describe(s)
}

// reasonMax limits the characters of Situation.Reason.
const reasonMax = 80

// innermostCause returns the innermost cause of an error, without the operations and paths around it.
func innermostCause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		err = errs.New(e.Kind, "", "", e.Detail)
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Sprintf("%.*s", reasonMax, line)
}

// setSituation is setProblem for a situation. fail replaces the slot's last error unless it is nil.
func (ld *localDrives) setSituation(s *slot, fail error, d diagnosis) {
	ld.mu.Lock()
	s.problem, s.diagnosis = ld.cfg.describe(d.Situation), d
	if fail != nil {
		s.fail = fail
	}
	ld.mu.Unlock()
	ld.logSituation(s, d)
}

// logSituation logs one line for as long as the situation stays the same, whichever operations meet it.
func (ld *localDrives) logSituation(s *slot, d diagnosis) {
	ld.logOnce("slot "+s.name, slog.LevelError, fmt.Sprintf("drive %s %s", s.Path, ld.cfg.describe(d.Situation)))
	if d.err != nil {
		ld.logOnce("error of slot "+s.name, slog.LevelDebug, d.err.Error())
	}
}

// offer is the latest answer to whether 'cairn drive replace' would be accepted in a slot.
type offer struct {
	accepted bool
	version  uint64 // of the topology
	found    drive.State
	at, next time.Time // of the answer, and the earliest one of the next
}

const (
	offerAgeMax = 10 * time.Minute
	offerShare  = 20 // the answer may need all metadata, so finding it takes at most one part in this many of the time
)

// setOccupied records a situation from which 'cairn drive replace' leads out, and whether its checks would pass.
func (w *slotWatcher) setOccupied(ctx context.Context, s *slot, found drive.State, d topology.Situation) {
	t, now := w.view.Topology(), time.Now()
	current := s.offer.version == t.Version && s.offer.found == found && now.Sub(s.offer.at) < offerAgeMax
	if !current && !now.Before(s.offer.next) {
		old, replaces := w.drives.recordedDrive(t, s)
		if !replaces || (old.State == topology.DriveDown && w.lease.peerStatesSettled()) {
			w.drives.setSituation(s, nil, diagnosis{Situation: d}) // the answer can take seconds
			accepted := !t.Nodes[w.cfg.Node].Leaving && w.drives.zoneOfDrive(s, old.ID) != "" && w.describeDataLoss(ctx, t, s, old, found) == ""
			s.offer, current = offer{accepted, t.Version, found, now, time.Now().Add(offerShare * time.Since(now))}, true
		}
	}
	w.drives.setSituation(s, nil, diagnosis{Situation: d, replaceable: current && s.offer.accepted})
}
