package offsite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// damagedMax limits State.Damaged, so that the row stays small.
const damagedMax = 2000

// State is what the store has done with a repository. Times are by the clocks of its nodes.
type State struct {
	// Issued is the last name that the store has given to a manifest. It is stored before the manifest is written, so any
	// other manifest of this writer that is not older is from a copy of the store.
	Issued repository.RoundName `json:"issued"`

	Backup    *Summary   `json:"backup,omitempty"` // the last complete backup round
	Last      *Summary   `json:"last,omitempty"`   // the last complete round of either kind
	Running   *Progress  `json:"running,omitempty"`
	LostRound *LostRound `json:"lost_round,omitempty"`
	// Fullest are the backup rounds before the last with which the next one is compared, the oldest first: see addFullest.
	Fullest []repository.FullerRound `json:"fullest,omitempty" since:"9"`
	// Place is the endpoint and bucket of the last backup round, and Redirected when that last differed from the round before.
	Place      string    `json:"place,omitempty" since:"9"`
	Redirected time.Time `json:"redirected,omitzero" since:"9"`
	// Policy is what the provider has said about the bucket after the last round.
	Policy repository.Policy `json:"policy,omitzero" since:"9"`
	// Requested counts the requests for a round, and Served those that came before the last complete one began.
	Requested uint64 `json:"requested,omitempty"`
	Served    uint64 `json:"served,omitempty"`
	// Released is snapshot.Result.Released of the last complete round.
	Released map[topology.GroupID]storage.Seq `json:"released,omitempty"`

	// OnlyBytes is the store's data that is in this repository and not on drives, and LostPacks are the files with such data that
	// the provider has lost or damaged. Both are from the round or survey that began at Surveyed.
	OnlyBytes int64     `json:"only_bytes,omitempty"`
	LostPacks int64     `json:"lost_packs,omitempty"`
	Surveyed  time.Time `json:"surveyed,omitzero"`
	Pinned    bool      `json:"pinned,omitempty"` // a release before format 9 has left a pin here for the last backup round
	// Needs are the places of other repositories from which backup rounds in this one read data, even if a repository has moved
	// since. A round adds them before it is written, and only a pruning removes them, which has read all manifests.
	Needs []repository.Location `json:"needs_at,omitempty"`
	// Relinked is the era in which the rounds of other histories were last searched for data that the rows lack.
	Relinked topology.Era `json:"relinked,omitempty"`
	// Cursor is nil unless that search is unfinished.
	Cursor *SearchCursor `json:"cursor,omitempty" since:"9"`
	// SearchFailure is why that search has skipped a file, or a repository that gets no rounds; nil: it was complete.
	SearchFailure *Failure `json:"search_failure,omitempty"`
	// UnfoundBytes is Totals.UnfoundBytes of the whole store, at the end of that search or later; nil: it was not counted.
	UnfoundBytes *int64 `json:"unfound_bytes,omitempty"`

	RoundFailure *Failure `json:"round_failure,omitempty"` // nil: the last round has succeeded
	PruneFailure *Failure `json:"prune_failure,omitempty"`
	MoveFailure  *Failure `json:"move_failure,omitempty"` // of package tier; nil: its last pass has had none
	ReadFailure  *Failure `json:"read_failure,omitempty"` // of a read of data; nil: a later one has succeeded
	// Unreachable has no meaning. Rows of formats 7 and 8 can have it, and an unknown field makes a row unreadable.
	Unreachable time.Time `json:"unreachable,omitzero"`

	Pruned      time.Time           `json:"pruned,omitzero"`
	Damaged     []repository.FileID `json:"damaged,omitempty"`             // packs that rounds must not reuse, or count as lost
	StoredBytes int64               `json:"stored_bytes,omitempty"`        // of all files, after the last round
	Manifests   int                 `json:"manifests,omitempty" since:"9"` // likewise, their number
	Requests    repository.Requests `json:"requests"`                      // of all nodes, since the repository was attached
	Others      []OtherWriter       `json:"others,omitempty"`              // as of the last round
}

// Summary describes a complete round.
type Summary struct {
	Name          repository.RoundName `json:"name"`
	Began         time.Time            `json:"began"` // everything acknowledged before this time is included
	Ended         time.Time            `json:"ended"`
	Totals        repository.Totals    `json:"totals"`
	UploadedBytes int64                `json:"uploaded_bytes"` // of data

	Without []storage.StorageClass  `json:"without,omitempty" since:"9"` // see repository.Manifest
	Fuller  *repository.FullerRound `json:"fuller,omitempty" since:"9"`
}

func summarize(m *repository.Manifest) *Summary {
	return &Summary{Name: m.Name, Began: m.Began, Ended: m.Ended, Totals: m.Totals, Without: m.Without, Fuller: m.Fuller}
}

// Progress describes the round that is being written.
type Progress struct {
	Began         time.Time         `json:"began"`
	Updated       time.Time         `json:"updated"`
	Done          repository.Totals `json:"done"`
	UploadedBytes int64             `json:"uploaded_bytes"`
}

// IsCurrent reports whether a node is still working on the round. p may be nil.
func (p *Progress) IsCurrent(now time.Time) bool {
	const silenceMax = 5 * time.Minute
	return p != nil && now.Sub(p.Updated).Abs() < silenceMax
}

// Failure is the last of some consecutive errors.
type Failure struct {
	Since time.Time `json:"since"`
	At    time.Time `json:"at"`
	Count int       `json:"count"`
	Why   string    `json:"why"`
}

// after returns the failure after another result. f may be nil.
func (f *Failure) after(err error, now time.Time) *Failure {
	const whyBytesMax = 2000
	if err == nil {
		return nil
	}
	why := errs.Message(err)
	next := &Failure{Since: now, At: now, Count: 1, Why: why[:min(len(why), whyBytesMax)]}
	if f != nil {
		next.Since, next.Count = f.Since, f.Count+1
	}
	return next
}

// pauses reports whether the next attempt must wait. f may be nil.
func (f *Failure) pauses(now time.Time) bool {
	const pauseMin, pauseMax = 10 * time.Second, 15 * time.Minute
	return f != nil && now.Sub(f.At).Abs() < retry.Delay(pauseMin, pauseMax, f.Count)
}

// OtherWriter is another store, or an earlier copy of this one, whose last manifests stay until it is forgotten.
type OtherWriter struct {
	Writer repository.Writer `json:"writer"`
	Last   time.Time         `json:"last"` // when it last wrote a manifest, by the provider's clock
}

func stateKey(id repository.ID) string { return fmt.Sprintf("offsite/state/%016x", id) }

// State returns the current state of a repository.
func (s *Service) State(ctx context.Context, id repository.ID) (st *State, err error) {
	err = s.cfg.Meta.System(ctx, func(sys sysstate.Reader) error {
		st, err = rows.GetOrNew[State](rows.New(sys, operation), stateKey(id))
		return err
	})
	return st, err
}

// update calls fn, possibly more than once, and stores the state that it has changed.
func (s *Service) update(ctx context.Context, id repository.ID, fn func(*State)) error {
	return rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error { return updateState(t, id, fn) })
}

func updateState(t *rows.Tx, id repository.ID, fn func(*State)) error {
	st, err := rows.GetOrNew[State](t, stateKey(id))
	if err != nil {
		return err
	}
	fn(st)
	return t.Put(stateKey(id), st)
}

// RequestRound has a round begin as soon as possible. That round is complete when State.Served has reached the result.
func (s *Service) RequestRound(ctx context.Context, id repository.ID) (request uint64, err error) {
	defer s.Wake()
	err = s.update(ctx, id, func(st *State) {
		st.requestRound()
		request = st.Requested
	})
	return request, err
}

func (st *State) requestRound() {
	st.Requested++
	if st.RoundFailure != nil {
		st.RoundFailure.At = time.Time{} // ends the pause
	}
}

// ReportDamaged makes the next backup round upload the data of these packs again, as far as the store has it.
func (s *Service) ReportDamaged(ctx context.Context, id repository.ID, packs []repository.FileID) error {
	return s.update(ctx, id, func(st *State) {
		st.Damaged = addDamaged(st.Damaged, packs...)
	})
}

func addDamaged(damaged []repository.FileID, packs ...repository.FileID) []repository.FileID {
	for _, pack := range packs {
		if len(damaged) < damagedMax && !slices.Contains(damaged, pack) {
			damaged = append(damaged, pack)
		}
	}
	return damaged
}

// forgetDamaged records that packs were read whole, because an operator has put them back.
func (s *Service) forgetDamaged(ctx context.Context, id repository.ID, packs []repository.FileID) error {
	return s.update(ctx, id, func(st *State) {
		st.Damaged = slices.DeleteFunc(st.Damaged, func(pack repository.FileID) bool { return slices.Contains(packs, pack) })
	})
}

// ReportMoves records why data could not move to or from a repository, or with nil that it could.
func (s *Service) ReportMoves(ctx context.Context, id repository.ID, failure error) error {
	if st, err := s.State(ctx, id); err != nil || (failure == nil && st.MoveFailure == nil) {
		return err
	}
	return s.update(ctx, id, func(st *State) { st.MoveFailure = st.MoveFailure.after(failure, s.cfg.Now().UTC()) })
}

// recordActivity adds this node's requests and failed reads to the states. It writes only if there is something new.
func (s *Service) recordActivity(ctx context.Context, all []*Attachment) error {
	for _, a := range all {
		s.mu.Lock()
		own := s.activityOf(a.ID)
		requests, readErr, readOK, damaged := own.meter.Take(), own.readErr, own.readOK, own.damaged
		own.readErr, own.readOK, own.damaged = nil, false, nil
		s.mu.Unlock()
		if requests == (repository.Requests{}) && readErr == nil {
			continue
		}
		err := s.update(ctx, a.ID, func(st *State) {
			known := len(st.Damaged)
			st.Damaged = addDamaged(st.Damaged, damaged...)
			isNewLoss := len(st.Damaged) > known || (errors.Is(readErr, repository.ErrMissing) && st.LostPacks == 0 && st.ReadFailure == nil)
			if isNewLoss { // a round counts it
				st.Requested++
			}
			if st.Requests.Add(requests); readErr != nil || readOK {
				st.ReadFailure = st.ReadFailure.after(readErr, s.cfg.Now().UTC())
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}
