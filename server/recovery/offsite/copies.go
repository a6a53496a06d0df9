package offsite

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
)

// The data of a tier is also in the backup. So a row can change from one copy to the other without a transfer, like in a relink.

// linkLastRound gives rows the chunks that they have in the last round of a repository, as far as r.wants them.
func (r *relink) linkLastRound(ctx context.Context, id repository.ID) (err error) {
	if r.repo, err = r.Open(ctx, id); err != nil {
		return err
	}
	listed, err := r.repo.Rounds(ctx)
	rounds := listed.Restorable()
	if err != nil || len(rounds) == 0 {
		return err
	}
	if r.files, err = r.intactFiles(ctx, id); err != nil {
		return err
	}
	return r.linkRound(ctx, rounds[len(rounds)-1].RoundName)
}

// rejoinTier precedes the first round of a restored store in a tier, and so the moves there. The rows name the backup's copies, which
// would otherwise be downloaded and uploaded again, although the tier has that data.
func (r *round) rejoinTier(ctx context.Context) error {
	backup := BackupOf(r.all)
	hasOwnRound := r.was.Last != nil && r.was.Last.Name.Writer == r.was.Issued.Writer
	if hasOwnRound || backup == nil || backup.ID == r.of.ID {
		return nil
	}
	if st, err := r.State(ctx, backup.ID); err != nil || st.OnlyBytes == 0 {
		return err
	}
	link := r.newRelink()
	link.wants = func(_ context.Context, _ *rangestate.DataRow, data *metapb.Data, isInTier bool) bool {
		return isInTier && repository.ID(data.Repository()) == backup.ID
	}
	err := link.linkLastRound(ctx, r.of.ID)
	if link.linkedBytes.Load() > 0 {
		_, _ = r.RequestRound(ctx, backup.ID) // which counts what is only there; otherwise, the daily one does
	}
	return err
}

// requestHealing has the backup searched for data that this round's repository cannot supply.
func (r *round) requestHealing(ctx context.Context) {
	if backup := BackupOf(r.all); backup != nil && backup.ID != r.of.ID {
		_ = r.update(ctx, backup.ID, func(st *State) { st.Heals = true }) // otherwise, the status goes on reporting the loss
		r.Wake()
	}
}

// runHealing links the rows whose data a tier cannot supply to the backup. The mover then takes it to the place of its class.
func (s *Service) runHealing(ctx context.Context, all []*Attachment, backup *Attachment) error {
	h := &healing{relink: s.newRelink(), tiers: map[repository.ID]*ailingTier{}}
	h.wants = h.isBetter
	for _, a := range all {
		st, err := s.State(ctx, a.ID)
		if err != nil {
			return err
		}
		if a.ID != backup.ID && st.OnlyBytes > 0 {
			list := sync.OnceValues(func() (repository.Files, error) { return s.intactFiles(ctx, a.ID) })
			h.tiers[a.ID] = &ailingTier{list: list, isFormer: len(a.Classes) == 0, isGivenUp: isGivenUp(st, s.cfg.Now())}
		}
	}
	if err := s.update(ctx, backup.ID, func(st *State) { st.Heals = false }); err != nil { // a later request needs another search
		return err
	}
	err := h.linkLastRound(ctx, backup.ID)
	bytes := h.linkedBytes.Load()
	for id := range h.tiers {
		if bytes > 0 {
			_, _ = s.RequestRound(ctx, id) // which counts its losses again; otherwise, the daily one does
		}
	}
	return errors.Join(err, s.update(ctx, backup.ID, func(st *State) {
		if err != nil {
			st.Heals, st.RoundFailure = true, st.RoundFailure.after(err, s.cfg.Now().UTC())
		}
		if bytes > 0 {
			st.OnlyBytes += bytes
			st.Requested++
		}
	}))
}

// isGivenUp reports whether a repository has failed for so long that retrievals from the backup are worth their price.
func isGivenUp(st *State, now time.Time) bool {
	return st.MoveFailure != nil && now.Sub(st.MoveFailure.Since) >= day
}

// healing is the state of runHealing.
type healing struct {
	*relink
	tiers map[repository.ID]*ailingTier
}

type ailingTier struct {
	list                func() (repository.Files, error)
	isFormer, isGivenUp bool
}

// isBetter is relink.wants. A tier that is only unreachable may return, so its data is given up only for a copy that has been read.
func (h *healing) isBetter(ctx context.Context, saved *rangestate.DataRow, data *metapb.Data, _ bool) bool {
	tier := h.tiers[repository.ID(data.Repository())]
	if tier == nil {
		return false
	}
	files, err := tier.list()
	if err == nil {
		isMissing := func(pack repository.FileID) bool { return files.Packs.Of(pack).Bytes == 0 }
		return slices.ContainsFunc(repository.PacksOf(data.Offsite), isMissing)
	}
	if !tier.isFormer {
		return false
	}
	copies := saved.Data.Offsite
	if !tier.isGivenUp && h.repo.CheckReadable(ctx, copies) != nil {
		return false
	}
	var length int64
	for _, ref := range copies {
		length += int64(ref.Length)
	}
	err = h.Reader.Read(ctx, h.repo, io.Discard, copies, 0, length)
	if errors.Is(err, repository.ErrArchived) { // the read has requested only one pack. The next daily survey tries again
		const retrievalDays = 7
		_, _ = h.repo.Retrieve(ctx, copies, retrievalDays, "Standard")
	}
	return err == nil
}
