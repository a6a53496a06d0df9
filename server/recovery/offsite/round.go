package offsite

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/storage/base/retry"
)

const (
	progressEvery = 2 * time.Second
	// rereadBytes is how much of the reused pieces a backup round reads, to find damage. If there are more, rounds take turns.
	rereadBytes = 256 << 20
	pruneEvery  = 20 * time.Hour // so that a daily round always prunes
	// interimKeepDays is the retention of the tier rounds between two daily ones. A long move has many, and each pruning reads them.
	interimKeepDays = 1
)

// errSuperseded ends a round that this node must not complete.
var errSuperseded = errors.New("the round was ended, because the leader or the settings have changed")

// round is one run for one repository.
type round struct {
	*Service
	all  []*Attachment
	of   *Attachment
	kind repository.Kind
	repo *repository.Repository
	was  *State // at its beginning

	damaged          map[repository.FileID]bool
	damageHasChanged bool                     // in this round
	isUnlisted       bool                     // a survey has found data here, but could not list the files
	fullest          []repository.FullerRound // for State.Fullest
	previous         *repository.RoundName    // for Manifest.Previous

	progressMu sync.Mutex
	progress   Progress
}

// runRound writes a round, records its result, and prunes. A repository that gets no rounds is only surveyed.
func (s *Service) runRound(ctx context.Context, all []*Attachment, a *Attachment) error {
	now := s.cfg.Now().UTC()
	r := &round{Service: s, all: all, of: a, kind: repository.Tier, progress: Progress{Began: now, Updated: now}}
	if a.Backup != nil {
		r.kind = repository.Backup
	}
	err := s.update(ctx, a.ID, func(st *State) { st.Running, r.was = new(r.progress), st })
	if err != nil {
		return err
	}
	working, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watch(working, stop) })
	work := r.write
	if !a.getsRounds() {
		work = r.survey
	}
	record, err := work(working)
	superseded := errors.Is(context.Cause(working), errSuperseded)
	stop(nil)
	watcher.Wait()
	recordErr := s.update(ctx, a.ID, func(st *State) {
		if st.Running = nil; err == nil {
			record(st)
		}
		if errors.Is(err, repository.ErrNoBucket) && st.OnlyBytes > 0 { // no round there can count the files
			st.LostPacks = max(st.LostPacks, 1)
		}
		if err == nil || !superseded {
			st.RoundFailure = st.RoundFailure.after(err, s.cfg.Now().UTC())
		}
	})
	if healErr := r.heal(ctx); healErr != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("failed to take lost data from the backup, will retry", "bucket", a.Location.String(), "err", healErr)
	}
	if err != nil && !superseded && ctx.Err() == nil {
		s.cfg.Logger.Warn("off-site round failed, will retry", "bucket", a.Location.String(), "err", err)
	}
	// A provider that is full accepts no round until a pruning has made room.
	if recordErr == nil && a.getsRounds() && (err == nil || repository.IsProviderFault(err)) {
		r.prune(ctx, err)
	}
	return errors.Join(err, recordErr)
}

// watch publishes the progress, and ends a round that is no longer wanted from this node.
func (r *round) watch(ctx context.Context, stop context.CancelCauseFunc) {
	for retry.Sleep(ctx, progressEvery) {
		a, err := r.Attachment(ctx, r.of.ID)
		if !r.cfg.Leads() || (err == nil && !hasSameUse(a, r.of)) {
			stop(errSuperseded)
			return
		}
		var progress Progress
		r.track(func(p *Progress) { p.Updated, progress = r.cfg.Now().UTC(), *p })
		_ = r.update(ctx, r.of.ID, func(st *State) { st.Running = &progress }) // the next one may succeed
	}
}

func hasSameUse(a, b *Attachment) bool {
	return a.Location == b.Location && (a.Backup == nil) == (b.Backup == nil) && a.getsRounds() == b.getsRounds()
}

func (r *round) track(change func(*Progress)) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	change(&r.progress)
}

// write completes the round in the repository. record enters it into the state.
func (r *round) write(ctx context.Context) (record func(*State), err error) {
	if err := r.cfg.Sites.CheckReceives(ctx, r.of.Location.Site); err != nil { // before it reads anything in vain
		return nil, err
	}
	if r.repo, err = r.Open(ctx, r.of.ID); err != nil {
		return nil, err
	}
	if err := r.notePlace(ctx); err != nil {
		return nil, err
	}
	if err := r.rejoinTier(ctx); err != nil {
		return nil, err
	}
	job, err := r.plan(ctx)
	if err != nil {
		return nil, err
	}
	if job.Keys, err = r.endangeredKeys(ctx); err != nil {
		return nil, err
	}
	leavesOut := len(job.LeftOut) > 0
	result, err := job.Run(ctx) // the last use of the job, whose lists must be free before the next listing
	if err != nil {
		return nil, err
	}
	m := result.Manifest
	defer func() {
		if err != nil {
			result.SaveProgress(ctx)
		}
	}()
	// The keys come after the rows that they seal, and include the former ones.
	if m.Secrets, err = r.cfg.Secrets(ctx); err != nil {
		return nil, err
	}
	if err := r.countKeyless(ctx, &m.Totals, result.KeyUses); err != nil {
		return nil, err
	}
	if r.kind == repository.Backup {
		m.Previous, m.Fuller = r.previous, fullerThan(r.fullest, m.Totals.HeldBytes())
	}
	if leavesOut {
		m.Without = r.of.Backup.Without
	}
	seen, err := r.compare(ctx, m)
	if err != nil {
		return nil, err
	}
	for _, file := range r.of.keyFiles() {
		if err := r.repo.KeepKeyFile(ctx, file); err != nil {
			return nil, err
		}
	}
	if err := r.putManifest(ctx, r.repo, m, r.kind, r.keepDays()); err != nil {
		return nil, err
	}
	if err := r.repo.CheckManifest(ctx, m.Name); err != nil {
		return nil, err
	}
	listed, err := r.repo.Rounds(ctx)
	if err != nil {
		return nil, err
	}
	policy, policyErr := r.repo.Policy(ctx, m.Name, seen.files)
	if r.kind == repository.Backup && m.Totals.Uncopied == 0 {
		r.releasePins(ctx)
	}
	summary := summarize(m)
	r.track(func(p *Progress) { summary.UploadedBytes = p.UploadedBytes })
	return func(st *State) {
		st.Last, st.Served = summary, r.was.Requested
		st.OnlyBytes, st.LostPacks, st.Surveyed = seen.onlyBytes, seen.lostPacks, m.Began
		st.UnfoundBytes = new(m.Totals.UnfoundBytes)
		st.StoredBytes, st.Others = seen.storedBytes, otherWriters(listed, m.Name.Writer)
		st.Manifests = len(listed)
		if r.kind == repository.Backup {
			st.Backup, st.Fullest = summary, r.fullest
		}
		if policyErr == nil { // the round is complete even so
			st.Policy = policy
		}
		if seen.lostPacks == 0 { // otherwise, a local copy that waits may be the only one
			st.Released = result.Released
		}
		st.Damaged = slices.DeleteFunc(st.Damaged, func(pack repository.FileID) bool { return seen.pruned[pack] })
	}, nil
}

// comparison is what a round keeps of its second listing, so that the lists are not in memory together with the manifest's file.
type comparison struct {
	storedBytes, onlyBytes, lostPacks int64                      // in the round's own repository
	files                             repository.Files           // a few of them, for Repository.Policy
	pruned                            map[repository.FileID]bool // damaged packs that are gone. Until then, earlier rounds may name them
}

// compare checks the files of a manifest that is not written yet.
func (r *round) compare(ctx context.Context, m *repository.Manifest) (comparison, error) {
	files, err := r.repo.Files(ctx)
	if err != nil {
		return comparison{}, err
	}
	packs := m.Packs()
	if err := r.checkFiles(m, packs[r.of.ID], files); err != nil {
		return comparison{}, err
	}
	seen := comparison{
		storedBytes: files.Bytes(), onlyBytes: onlyBytes(packs[r.of.ID]), lostPacks: m.Totals.LostPacks,
		files: files.Sample(), pruned: map[repository.FileID]bool{},
	}
	for pack, damaged := range r.damaged {
		seen.pruned[pack] = damaged && files.Packs.Of(pack).Bytes == 0
	}
	if r.kind != repository.Backup {
		return seen, nil
	}
	return seen, r.checkOthers(ctx, m, packs)
}

func onlyBytes(packs repository.UseTable) (sum int64) {
	for use := range packs.All() {
		if use.Only {
			sum += use.Bytes
		}
	}
	return sum
}

func (r *round) keepDays() int {
	switch {
	case r.kind == repository.Backup:
		return r.of.Backup.KeepDays
	case r.prunes():
		return tierKeepDays(r.all)
	}
	return interimKeepDays
}

// newJob returns a job that reports its progress, and builds on nothing.
func (r *round) newJob() *snapshot.Job {
	job := &snapshot.Job{
		Rows: r.cfg.Rows, Repository: r.repo, Copies: r.kind == repository.Backup, Now: r.cfg.Now,
		Uploader:  r.Uploader.With(newSparingSource(r.cfg.Chunks), newPacer(r.cfg.Busy).pace),
		Uploaded:  func(bytes int64) { r.track(func(p *Progress) { p.UploadedBytes += bytes }) },
		Finished:  func(t repository.Totals) { r.track(func(p *Progress) { p.Done.Add(t) }) },
		Restarted: func() { r.track(func(p *Progress) { p.Done = repository.Totals{} }) },
	}
	for _, a := range r.all { // in the order of their IDs
		if len(a.Classes) > 0 {
			job.Tiers = append(job.Tiers, a.ID)
		}
		if a.LeftOut && job.Copies {
			job.LeftOut = append(job.LeftOut, a.ID)
		}
	}
	return job
}

// plan lists the repository, and finds the manifests that the round can build on.
func (r *round) plan(ctx context.Context) (job *snapshot.Job, err error) {
	job = r.newJob()
	job.Checkpoint = func(ctx context.Context, m *repository.Manifest) error {
		return r.putManifest(ctx, r.repo, m, repository.Checkpoint, 0)
	}
	if job.Writer, err = r.Writer(ctx, r.of.ID); err != nil {
		return nil, err
	}
	listed, err := r.repo.Rounds(ctx)
	if err != nil {
		return nil, err
	}
	if job.Files, err = r.repo.Files(ctx); err != nil {
		return nil, err
	}
	base, draft := listed.Last(job.Writer, r.kind), listed.Last(job.Writer, repository.Checkpoint)
	r.fullest = r.was.keptFullest(listed)
	if r.kind == repository.Backup && r.was.Backup == nil {
		if r.fullest, err = r.othersLastRounds(ctx, listed, job.Writer); err != nil {
			return nil, err
		}
	}
	if last := r.was.Backup; r.kind == repository.Backup && r.isOfThisBackup(last) && last.Name.Writer == job.Writer {
		r.previous = new(last.Name)
	}
	if draft != nil && base != nil && draft.Number < base.Number {
		draft = nil
	}
	if base == nil && r.was.Backup != nil { // the round from which the store was restored
		base = listed.Last(r.was.Backup.Name.Writer, r.kind)
	}
	if job.Base, err = r.readIfIntact(ctx, base); err != nil {
		return nil, err
	}
	if job.Draft, err = r.readIfIntact(ctx, draft); err != nil {
		return nil, err
	}
	turns, turn := uint64(1), r.was.Issued.Number
	if job.Base != nil {
		var bytes int64
		for piece := range job.Base.Pieces() {
			bytes += piece.FileBytes
		}
		turns += uint64(bytes / rereadBytes)
	}
	if turns > 1 {
		turn = rand.Uint64() // the numbers of rounds have gaps, which could skip a turn forever
	}
	job.Rereads = func(id repository.FileID) bool { return id.Share(turns) == turn%turns }
	if err := r.findDamage(ctx, job, base); err != nil {
		return nil, err
	}
	setsBaseAside := job.Base != nil && r.kind == repository.Backup && r.mayHaveLostFiles(listed, job.Files)
	if setsBaseAside { // all manifests are downloaded now, so one more costs less than the memory for two
		job.Base = nil
	}
	if err := r.recordLostRound(ctx, listed, job.Files); err != nil {
		return nil, err
	}
	if setsBaseAside {
		job.Base, err = r.readIfIntact(ctx, base)
	}
	job.Damaged, job.Ailing = r.damaged, r.listAilingOthers(ctx)
	return job, err
}

// readIfIntact returns the manifest of a round, or nil if there is none or its file is unusable.
func (r *round) readIfIntact(ctx context.Context, round *repository.Round) (*repository.Manifest, error) {
	if round == nil {
		return nil, nil
	}
	m, err := r.repo.Manifest(ctx, round.RoundName)
	if repository.IsFileFault(err) {
		return nil, nil
	}
	return m, err
}

func (r *round) isRequested() bool { return r.was.Requested > r.was.Served }

func (r *round) prunes() bool { return r.cfg.Now().Sub(r.was.Pruned).Abs() >= pruneEvery }

// prune deletes what has expired, about once a day. After a round that has failed, no manifest shows the provider's time.
func (r *round) prune(ctx context.Context, roundErr error) {
	if !r.prunes() {
		return
	}
	var now time.Time
	if roundErr != nil {
		if now, _ = r.repo.Now(ctx); now.IsZero() {
			return // the round has reported the cause
		}
	}
	unused, err := r.repo.Prune(ctx, now, r.cfg.Confirmed)
	if ctx.Err() != nil {
		return
	}
	_ = r.update(ctx, r.of.ID, func(st *State) { // otherwise, the next round prunes again
		st.PruneFailure = st.PruneFailure.after(err, r.cfg.Now().UTC())
		if err == nil {
			st.Pruned, st.StoredBytes = r.cfg.Now().UTC(), max(0, st.StoredBytes-unused.Due.Bytes())
			st.Needs, st.Manifests = unused.Needs, max(0, st.Manifests-len(unused.Rounds))
		}
	})
}
