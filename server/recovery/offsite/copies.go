package offsite

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
)

// The data of a tier is also in the backup. So a row can change from one copy to the other without a transfer, like in a relink.

// open prepares the search of a repository, and returns its kept rounds, the newest first.
func (r *relink) open(ctx context.Context, id repository.ID) (kept repository.Rounds, err error) {
	if r.repo, err = r.Open(ctx, id); err != nil {
		return nil, err
	}
	listed, err := r.repo.Rounds(ctx)
	expired := listed.Expired()
	kept = slices.DeleteFunc(listed.Restorable(), func(round repository.Round) bool { return expired[round.RoundName] })
	if err != nil || len(kept) == 0 {
		return nil, err
	}
	slices.Reverse(kept)
	r.files, err = r.intactFiles(ctx, id)
	return kept, err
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
	rounds, err := link.open(ctx, r.of.ID)
	if err != nil || len(rounds) == 0 {
		return err
	}
	err = link.linkRound(ctx, rounds[0].RoundName)
	if link.linkedBytes.Load() > 0 {
		_, _ = r.RequestRound(ctx, backup.ID) // which counts what is only there; otherwise, the daily one does
	}
	return err
}

// healing links the rows whose data a repository cannot supply to their copies in backups. The mover then takes that data to the
// place of its class. It keeps no state, and follows each round or survey for as long as data is lost.
type healing struct {
	*round
	damaged   []repository.FileID
	files     repository.Files // of the ailing repository, with the damaged ones; no Packs: it cannot be listed
	isGivenUp bool             // it has failed for so long that retrievals from a backup are worth their price
}

// heal searches all kept rounds of all present and former backups.
func (r *round) heal(ctx context.Context) error {
	st, err := r.State(ctx, r.of.ID)
	isFormer := len(r.of.Classes) == 0
	isAiling := st != nil && (st.LostPacks > 0 || (isFormer && r.isUnlisted))
	if err != nil || !isAiling {
		return err
	}
	h := &healing{round: r, damaged: st.Damaged, isGivenUp: isGivenUp(st, r.cfg.Now())}
	if h.files, err = r.listedFiles(ctx, r.of.ID); err != nil && !isFormer { // an outage is no reason to leave a tier
		return err
	}
	var failures []error
	for _, a := range r.all {
		if other, err := r.State(ctx, a.ID); err == nil && a.ID != r.of.ID && other.Backup != nil {
			failures = append(failures, h.search(ctx, a.ID))
		}
	}
	return errors.Join(failures...)
}

func isGivenUp(st *State, now time.Time) bool {
	return st.MoveFailure != nil && now.Sub(st.MoveFailure.Since) >= day
}

func (h *healing) search(ctx context.Context, backup repository.ID) error {
	link := h.newRelink()
	link.wants = func(ctx context.Context, saved *rangestate.DataRow, data *metapb.Data, _ bool) bool {
		return repository.ID(data.Repository()) == h.of.ID && h.isBetter(ctx, link.repo, saved.Data.Offsite, data)
	}
	rounds, err := link.open(ctx, backup)
	checked := int64(-1) // the linked bytes at the last look at the rows
	for i := 0; i < len(rounds) && err == nil; i++ {
		if linked := link.linkedBytes.Load(); linked != checked && h.isHealed(ctx) {
			break
		}
		checked = link.linkedBytes.Load()
		err = link.linkRound(ctx, rounds[i].RoundName)
	}
	bytes := link.linkedBytes.Load()
	if bytes == 0 {
		return err
	}
	_, requestErr := h.RequestRound(ctx, h.of.ID) // which counts the losses again
	return errors.Join(err, requestErr, h.update(ctx, backup, func(st *State) {
		st.OnlyBytes += bytes
		st.Requested++
	}))
}

// isHealed reports whether no row names a pack that the repository cannot supply.
func (h *healing) isHealed(ctx context.Context) bool {
	result, err := h.dryRun(ctx, h.of.ID)
	for use := range result.Manifest.Packs()[h.of.ID].All() {
		if !h.files.HasPack(use) || slices.Contains(h.damaged, use.Pack) {
			return false
		}
	}
	return err == nil
}

// isBetter reports whether data should give way to its copy. Unless a pack is gone, the data may be intact or return, so the copy
// must have been read.
func (h *healing) isBetter(ctx context.Context, backup *repository.Repository, copies []*metapb.ChunkRef, data *metapb.Data) bool {
	packs, isListed := repository.PacksOf(data.Offsite), h.files.Packs != nil
	isGone := func(pack repository.FileID) bool { return h.files.Packs.Of(pack).Bytes == 0 }
	isDamaged := func(pack repository.FileID) bool { return slices.Contains(h.damaged, pack) }
	switch {
	case isListed && slices.ContainsFunc(packs, isGone):
		return true
	case isListed && !slices.ContainsFunc(packs, isDamaged):
		return false
	case !isListed && !h.isGivenUp && backup.CheckReadable(ctx, copies) != nil:
		return false
	}
	var length int64
	for _, ref := range copies {
		length += int64(ref.Length)
	}
	err := h.Reader.Read(ctx, backup, io.Discard, copies, 0, length)
	if errors.Is(err, repository.ErrArchived) { // the read has requested only one pack. The next healing tries again
		const retrievalDays = 7
		_, _ = backup.Retrieve(ctx, copies, retrievalDays, "Standard")
	}
	return err == nil
}
