package offsite

import (
	"context"
	"slices"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// Downloads is the data that a backup round must fetch from other repositories.
type Downloads struct {
	Objects int64 // versions and parts
	Packs   map[repository.ID]repository.UseTable
}

// NextDownloads compares all rows with the last backup round in a repository, as its next one would. It reads the metadata there,
// and writes nothing. NotFound: there is no such round.
func (s *Service) NextDownloads(ctx context.Context, all []*Attachment, id repository.ID, plan Schedule) (Downloads, error) {
	st, err := s.State(ctx, id)
	if err != nil {
		return Downloads{}, err
	}
	if st.Backup == nil {
		return Downloads{}, errs.New(errs.NotFound, operation, "", "the bucket has no backup round")
	}
	r := &round{Service: s}
	if r.repo, err = s.Open(ctx, id); err != nil {
		return Downloads{}, err
	}
	job := s.newDryJob(r.repo)
	job.Copies = true
	for _, a := range all {
		if isLeftOut, _ := plan.LeavesOut(a); isLeftOut && a.ID != id { // CheckSchedule reports the error
			job.LeftOut = append(job.LeftOut, a.ID)
		}
	}
	listed, err := r.repo.Rounds(ctx)
	if err != nil {
		return Downloads{}, err
	}
	if job.Files, err = s.intactFiles(ctx, id); err != nil {
		return Downloads{}, err
	}
	base, draft := listed.Last(st.Backup.Name.Writer, repository.Backup), listed.Last(st.Issued.Writer, repository.Checkpoint)
	if job.Base, err = r.readIfIntact(ctx, base); err != nil {
		return Downloads{}, err
	}
	if draft != nil && (base == nil || draft.Writer != base.Writer || draft.Number > base.Number) {
		if job.Draft, err = r.readIfIntact(ctx, draft); err != nil {
			return Downloads{}, err
		}
	}
	result, err := job.Run(ctx)
	if err != nil {
		return Downloads{}, err
	}
	packs := result.Manifest.Packs() // a dry run names the data that it would copy
	for _, other := range slices.Concat(job.LeftOut, []repository.ID{id}) {
		delete(packs, other)
	}
	return Downloads{Objects: result.Manifest.Totals.Uncopied, Packs: packs}, nil
}
