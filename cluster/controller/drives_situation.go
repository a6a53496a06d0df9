package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"cairn/cluster/controller/situation"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// diagnosis is why a slot has no open drive, if the table of package situation describes that.
type diagnosis struct {
	situation.Drive
	err         error // with all details; may be nil
	replaceable bool  // 'cairn drive replace' would be accepted
}

// diagnose returns the situation of a drive that has failed, or cannot be read or opened.
func diagnose(err error) diagnosis {
	d := diagnosis{Drive: situation.Drive{Kind: causeOf(err).situation}, err: err}
	switch d.Kind {
	case situation.ReadOnly:
		if !errors.Is(err, syscall.EROFS) {
			d.Kind = situation.Denied
		}
	case situation.Failed, situation.NoSpace, situation.Shortage, situation.Refused:
		d.Reason = situation.Reason(err)
	}
	return d
}

// text returns the words that follow the name of the drive.
func (d *diagnosis) text() string { return d.State() + ". " + d.Remedy(false) }

// setSituation is setProblem for a situation. fail replaces the slot's last error unless it is nil.
func (ld *localDrives) setSituation(s *slot, fail error, d diagnosis) {
	ld.mu.Lock()
	s.problem, s.diagnosis = d.text(), d
	if fail != nil {
		s.fail = fail
	}
	ld.mu.Unlock()
	ld.logSituation(s, d)
}

// logSituation logs one line for as long as the situation stays the same, whichever operations meet it.
func (ld *localDrives) logSituation(s *slot, d diagnosis) {
	ld.logOnce("slot "+s.name, slog.LevelError, fmt.Sprintf("drive %s %s", s.Path, d.text()))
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
func (w *slotWatcher) setOccupied(ctx context.Context, s *slot, found drive.State, d situation.Drive) {
	t, now := w.view.Topology(), time.Now()
	current := s.offer.version == t.Version && s.offer.found == found && now.Sub(s.offer.at) < offerAgeMax
	if !current && !now.Before(s.offer.next) {
		old, replaces := w.drives.recordedDrive(t, s)
		if !replaces || old.State == topology.DriveDown && w.lease.peerStatesSettled() {
			w.drives.setSituation(s, nil, diagnosis{Drive: d}) // the answer can take seconds
			accepted := !t.Nodes[w.cfg.Node].Leaving && w.drives.zoneOfDrive(s, old.ID) != "" && w.describeDataLoss(ctx, t, s, old, found) == ""
			s.offer, current = offer{accepted, t.Version, found, now, time.Now().Add(offerShare * time.Since(now))}, true
		}
	}
	w.drives.setSituation(s, nil, diagnosis{Drive: d, replaceable: current && s.offer.accepted})
}
