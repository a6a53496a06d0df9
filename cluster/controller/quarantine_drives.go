package controller

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// A recovery gives up each drive that does not take part, because it cannot know which replicas that has. Like a lost
// node, the drive stays out until the store is proved to serve without it, and then yields. Both drives.json and the
// drive record that, and either is enough: the first may come from a backup, and the second may be damaged.

const stampName = "recovery.json" // on a drive

var errGivenUp = errors.New("a recovery has given up the metadata on this drive. It rejoins once the other drives serve all metadata. If they do not, see \"Lost nodes and drives that return\" in docs/recovery.md")

// recoveryRecord is what a node knows about the last recovery. It is never changed, only replaced.
type recoveryRecord struct {
	Number      int64    `json:"number"`                // grows with each recovery; only this node compares it
	Drives      []string `json:"drives"`                // of this node that took part, or have yielded since
	Survivors   []string `json:"survivors,omitempty"`   // see nodepb.RecoveryStep
	Unrecovered []uint64 `json:"unrecovered,omitempty"` // likewise
	Yielded     uint64   `json:"yielded,omitempty"`     // the last cluster.Era to which this node has yielded

	Cutoffs  map[uint64]cutoff `json:"cutoffs,omitempty"`  // for each of Unrecovered
	Followed map[string]int64  `json:"followed,omitempty"` // by given-up drive: the Number of the last record that listed it
}

// cutoff is a point since which no recovery has continued a range. Nodes and drives that were given up before it may
// have a state of the range that a recovery has replaced, so they must not bring it back.
type cutoff struct {
	Era    cluster.Era `json:"era"`    // for nodes
	Number int64       `json:"number"` // of a recoveryRecord, for the drives of this node
}

// cutoffOf returns the cutoff of a range that the record after r lists as unrecovered. r may be nil.
func (r *recoveryRecord) cutoffOf(id uint64, current cluster.Era) cutoff {
	for _, listed := range []uint64{id, uint64(cluster.SystemGroup)} { // no range continues before the system group
		if r != nil && slices.Contains(r.Unrecovered, listed) {
			return r.Cutoffs[listed]
		}
	}
	return cutoff{current, r.number()}
}

// driveStamp names the last recovery that a drive has followed.
type driveStamp struct {
	Number int64 `json:"number"`
}

// next returns the record of another recovery. r may be nil. The time keeps a new data directory from repeating
// numbers.
func (r *recoveryRecord) next(now time.Time, drives []string) *recoveryRecord {
	next := &recoveryRecord{Number: now.UnixMilli(), Drives: slices.Sorted(slices.Values(drives))}
	if r != nil {
		next.Number, next.Yielded = max(next.Number, r.Number+1), r.Yielded
		next.Followed = map[string]int64{}
		maps.Copy(next.Followed, r.Followed)
		for _, id := range r.Drives {
			next.Followed[id] = r.Number
		}
		maps.DeleteFunc(next.Followed, func(id string, _ int64) bool { return slices.Contains(drives, id) })
	}
	return next
}

func (r *recoveryRecord) hasSurvivor(id cluster.NodeID) bool {
	return r != nil && slices.Contains(r.Survivors, string(id))
}

func (r *recoveryRecord) toWire() *nodepb.RecoveryStep {
	if r == nil {
		return nil
	}
	step := &nodepb.RecoveryStep{Survivors: r.Survivors, Unrecovered: r.Unrecovered, Eras: map[uint64]uint64{}}
	for id, c := range r.Cutoffs {
		step.Eras[id] = uint64(c.Era)
	}
	return step
}

// hasGivenUp reports whether the drive in dir has yet to yield. r may be nil.
func (r *recoveryRecord) hasGivenUp(cfg *Config, fsys vfsx.FS, dir string, ident drive.Identity) (bool, error) {
	if r == nil || ident.Starts == 0 || slices.Contains(r.Drives, ident.DriveID.String()) {
		return false, nil
	}
	if cfg.isPair() && ident.Format >= int(cluster.Format5) { // their lineages and logs decide, whatever drives.json says
		return false, nil
	}
	lacks, err := r.lacksStamp(fsys, dir)
	if errs.Is(err, errs.Corrupt) { // it has followed a recovery, and may have the newest metadata
		return false, nil
	}
	return lacks, errs.Wrap(errs.DriveFailed, "open", dir, err)
}

func (r *recoveryRecord) lacksStamp(fsys vfsx.FS, dir string) (bool, error) {
	var stamp driveStamp
	found, err := readJSON(fsys, filepath.Join(dir, stampName), &stamp)
	if err == nil && found && stamp.Number == 0 {
		err = errs.New(errs.Corrupt, "open", stampName, "it has no number")
	}
	return err == nil && stamp.Number < r.Number, err
}

// number returns 0 if r is nil.
func (r *recoveryRecord) number() int64 {
	if r == nil {
		return 0
	}
	return r.Number
}

// hasSameTerms ignores the drives that have yielded. Both records may be nil.
func (r *recoveryRecord) hasSameTerms(o *recoveryRecord) bool {
	return r == o || r != nil && o != nil && r.Number == o.Number && slices.Equal(r.Unrecovered, o.Unrecovered)
}

// recordFollowed records that an open drive has followed r, which may be nil. The caller writes drives.json afterwards.
func (pr *prover) recordFollowed(fsys vfsx.FS, dir string, id storage.DriveID, r *recoveryRecord) error {
	if r == nil {
		return nil
	}
	listed := slices.Contains(r.Drives, id.String())
	if lacks, err := r.lacksStamp(fsys, dir); lacks || err != nil {
		if err := writeJSON(fsys, filepath.Join(dir, stampName), driveStamp{r.Number}); err != nil && !listed {
			return errs.Wrap(errs.DriveFailed, "open", dir, err)
		}
	}
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if next := *pr.recovery.Load(); next.Number == r.Number && !listed {
		next.Drives = append(slices.Clone(next.Drives), id.String())
		pr.recovery.Store(&next)
	}
	return nil
}

// termsForDrive returns multiraft.Drive.Yield, or errGivenUp if the drive must wait.
func (pr *prover) termsForDrive(fsys vfsx.FS, dir string, ident drive.Identity, r *recoveryRecord) (multiraft.KeepFunc, error) {
	if givenUp, err := r.hasGivenUp(&pr.cfg, fsys, dir, ident); !givenUp {
		return nil, err
	}
	p := pr.freshProof()
	if p == nil || r.Followed[ident.DriveID.String()] < p.cutoff.Number {
		return nil, errGivenUp
	}
	pr.log.Warn("store was recovered without this drive, replacing its metadata", "drive", ident.DriveID.Short(), "path", dir)
	return keepWithin(p.unserved), nil
}

// giveUpOthers durably gives up all drives except the open ones, provided that these have not changed.
func (q *quarantine) giveUpOthers(open *map[storage.DriveID]*drive.Drive, step *nodepb.RecoveryStep, yielded uint64) error {
	var ids []string
	own := cluster.Era(q.ownEra())
	q.mu.Lock()
	for _, s := range q.drives.slots {
		if s.drv != nil {
			ids = append(ids, s.id.String())
		}
	}
	if open != q.drives.stores.Load() || len(ids) != len(*open) {
		q.mu.Unlock()
		return errs.New(errs.Unavailable, "recover", "", "a drive has just failed or returned")
	}
	last := q.drives.prover.recovery.Load()
	r := last.next(q.cfg.Now(), ids)
	r.Survivors, r.Unrecovered, r.Yielded = step.GetSurvivors(), step.GetUnrecovered(), max(r.Yielded, yielded)
	r.Cutoffs = map[uint64]cutoff{}
	for _, id := range r.Unrecovered {
		era := cluster.Era(step.Eras[id])
		r.Cutoffs[id] = last.cutoffOf(id, era)
		if yielded != 0 && own < era { // last is from before a recovery that may have continued the range
			r.Cutoffs[id] = cutoff{era, r.Number}
		}
	}
	if yielded != 0 { // it may be a later era, from a recovery that was abandoned
		q.drives.suspension.lost.Store(nil)
	}
	q.drives.prover.recovery.Store(r)
	q.mu.Unlock()
	return q.drives.writeRegistry()
}

// HasProvisionalRecovery reports whether the last recovery was recorded only before the system group continued. It has
// then continued no range, and may not have known all of them.
func (q *quarantine) HasProvisionalRecovery() bool {
	r := q.drives.prover.recovery.Load()
	return r != nil && slices.Contains(r.Unrecovered, uint64(cluster.SystemGroup))
}

// RecordRecovery stores a step of a recovery on a node, which may be this one. Errors: Unavailable, also from a
// release before 0.5.0 (rpc.IsUnknownMethod), and those of its data directory.
func (q *quarantine) RecordRecovery(ctx context.Context, node cluster.NodeID, step *nodepb.RecoveryStep) error {
	if q.cfg.Cluster != nil && node != q.cfg.Node {
		conn, err := q.cfg.Cluster.Conn(node)
		if err == nil {
			_, err = nodepb.NewMemberClient(conn).RecordRecovery(ctx, step)
		}
		return err
	}
	switch {
	case !q.drives.opened.Load():
		return errs.New(errs.Unavailable, "recover", "", "the node is starting")
	case step.Begin:
		return q.giveUpOthers(q.drives.stores.Load(), step, 0)
	}
	return q.drives.writeRegistry() // an empty step shows that this is possible
}

func (s memberServer) RecordRecovery(ctx context.Context, step *nodepb.RecoveryStep) (*nodepb.RecordRecoveryResponse, error) {
	return &nodepb.RecordRecoveryResponse{}, s.sessions.quarantine.RecordRecovery(ctx, s.cfg.Node, step)
}
