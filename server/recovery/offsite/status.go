package offsite

import (
	"context"
	"maps"
	"slices"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Status describes the repositories that are in use, and the places that earlier rounds of a backup need. It asks no provider.
func (s *Service) Status(ctx context.Context) ([]status.OffsiteBucket, error) {
	buckets := []status.OffsiteBucket{}
	left, err := s.eachRelevant(ctx, func(_ *Attachment, _ *State, b status.OffsiteBucket) error {
		buckets = append(buckets, b)
		return nil
	})
	return append(buckets, left...), err
}

// eachRelevant calls fn with the repositories of Status. It returns the needed places from which a repository has moved to a copy.
func (s *Service) eachRelevant(
	ctx context.Context, fn func(*Attachment, *State, status.OffsiteBucket) error,
) (left []status.OffsiteBucket, err error) {
	all, err := s.Attachments(ctx)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	sites, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	deletions, err := s.cfg.KeyDeletions(ctx)
	if err != nil {
		return nil, err
	}
	limits, hasSite := map[string]int64{}, map[string]bool{}
	for _, at := range sites {
		limits[at.Name], hasSite[at.Name] = at.BytesPerSecond, true
	}
	held := s.cfg.Confirmed(ctx) != nil // in an outage, the states below are unreadable too
	states, neededBy := map[repository.ID]*State{}, map[string][]string{}
	for _, a := range all {
		if states[a.ID], err = s.State(ctx, a.ID); err != nil {
			return nil, err
		}
		for _, at := range states[a.ID].Needs {
			at = presentName(at, all)
			if slices.Contains(neededBy[at.String()], a.Location.String()) {
				continue
			}
			if hasSite[at.Site] || hasSite[a.Location.Site] { // an operator who has removed both is done with the buckets
				neededBy[at.String()] = append(neededBy[at.String()], a.Location.String())
			}
		}
	}
	for _, a := range all {
		st := states[a.ID]
		b := s.describe(a, st)
		b.InUse, b.Held, b.BytesPerSecond = InUse(all, a, st), held, limits[a.Location.Site]
		b.Change = a.describeChange(all, st, deletions, s.cfg.Now())
		if !a.getsRounds() {
			b.NeededBy = neededBy[b.Location]
		}
		delete(neededBy, b.Location)
		hasRounds := hasSite[a.Location.Site] && st.Backup != nil
		if !b.InUse && len(b.NeededBy) == 0 && !hasRounds && !b.HasAlarm() {
			continue
		}
		if err := fn(a, st, b); err != nil {
			return nil, err
		}
	}
	for _, at := range slices.Sorted(maps.Keys(neededBy)) {
		left = append(left, status.OffsiteBucket{Location: at, NeededBy: neededBy[at]})
	}
	return left, nil
}

func (s *Service) describe(a *Attachment, st *State) status.OffsiteBucket {
	b := status.OffsiteBucket{
		Location: a.Location.String(), PassphraseSet: a.PassphraseSet, Requested: st.Requested, Served: st.Served,
		StoredBytes: st.StoredBytes, Others: describeOthers(st.Others), RoundFailure: (*status.OffsiteFailure)(st.RoundFailure),
		ReadFailure: (*status.OffsiteFailure)(st.ReadFailure), PruneFailure: (*status.OffsiteFailure)(st.PruneFailure),
		MoveFailure: (*status.OffsiteFailure)(st.MoveFailure), OnlyBytes: st.OnlyBytes, LostPacks: st.LostPacks,
	}
	b.Classes = classNames(a.Classes)
	if a.getsRounds() {
		b.Policy = status.ProviderPolicy(st.Policy)
	}
	if a.Backup != nil {
		b.Schedule = a.Backup.Describe()
	}
	if st.Backup != nil {
		b.Backup = new(describeRound(st.Backup))
		if a.Backup == nil && !st.Backup.reportsFuller(s.cfg.Now()) {
			b.Backup.Fuller = nil
		}
	}
	if st.LostRound.isReported(s.cfg.Now()) {
		b.LostRound = &status.LostRound{Name: st.LostRound.Name.Label(), Began: st.LostRound.Began}
	}
	if p := st.Running; p.IsCurrent(s.cfg.Now()) {
		b.Running = &status.RoundProgress{Began: p.Began, Versions: p.Done.Versions, Bytes: p.Done.Bytes, UploadedBytes: p.UploadedBytes}
	}
	return b
}

func describeRound(s *Summary) status.Round {
	r := status.Round{
		Name: s.Name.Label(), Kind: string(s.Name.Kind), Began: s.Began, Ended: s.Ended, Versions: s.Totals.Versions, Bytes: s.Totals.Bytes,
		UploadedBytes: s.UploadedBytes, Importing: s.Totals.Importing, LostPacks: s.Totals.LostPacks, Keyless: s.Totals.Keyless,
	}
	if s.Name.Kind == repository.Backup { // other rounds omit data on purpose
		r.Absent, r.Uncopied, r.Without = s.Totals.Absent, s.Totals.Uncopied, classNames(s.Without)
	}
	if f := s.Fuller; f != nil {
		r.Fuller = &status.FullerRound{Name: f.Name.Label(), Began: f.Began, Bytes: f.Bytes}
	}
	return r
}

// Describe returns the schedule for the status.
func (c Schedule) Describe() *status.BackupSchedule {
	return &status.BackupSchedule{EverySeconds: c.Every.Seconds(), KeepDays: c.KeepDays, Since: c.Since, Without: classNames(c.Without)}
}

func classNames(classes []storage.StorageClass) (names []string) {
	for _, class := range classes {
		names = append(names, string(class))
	}
	return names
}

func describeOthers(others []OtherWriter) (out []status.OtherWriter) {
	for _, o := range others {
		out = append(out, status.OtherWriter{Writer: o.Writer.String(), Last: o.Last})
	}
	return out
}

// ForgetWriter is Forget, in the repository that has the writer.
func (s *Service) ForgetWriter(ctx context.Context, writer repository.Writer) error {
	var found bool
	var why error = errs.New(errs.NotFound, operation, "", "the store uses no bucket elsewhere: see 'cairn backup start --help'")
	_, err := s.eachRelevant(ctx, func(a *Attachment, _ *State, _ status.OffsiteBucket) error {
		if found {
			return nil
		}
		switch err := s.Forget(ctx, a.ID, writer); {
		case err == nil:
			found = true
		case errs.Is(why, errs.NotFound): // another provider may be down
			why = err
		}
		return nil
	})
	if err != nil || found {
		return err
	}
	return why
}

// AtSite returns the repositories at a site that are in use.
func (s *Service) AtSite(ctx context.Context, site string) (used []*Attachment, err error) {
	_, err = s.eachRelevant(ctx, func(a *Attachment, _ *State, b status.OffsiteBucket) error {
		if b.InUse && a.Location.Site == site {
			used = append(used, a)
		}
		return nil
	})
	return used, err
}
