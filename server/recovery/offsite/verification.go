package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Kinds of problems.
const (
	KindData = "off-site data" // of an object, which has no other copy
	KindFile = "off-site file" // of a round, or the key file
)

// Verification compares the store's rows and rounds with the listings of its repositories. Call Add for all rows, then
// Load and Run, and then Fault for all rows if HasFaults. Its memory grows with the number of packs, not of objects.
//
// The rows come before the listings, and a pack is written before a row names it. So a pack that moves there meanwhile
// is never missed. A pack that is pruned meanwhile is no fault either, because no row names it in the second pass.
type Verification struct {
	Service *Service
	Sample  int // how many packs to read from each repository

	named   map[repository.ID]repository.UseTable // by rows
	absent  bool                                  // a row names data that no repository has had
	listed  map[repository.ID]*listing            // those in use
	former  map[repository.ID]formerListing       // others that rounds name
	all     []*Attachment
	search  Search
	skipped []string // notes
	report  *status.Report
}

// listing is what a verification has seen of one repository.
type listing struct {
	*Attachment
	state   *State
	repo    *repository.Repository
	rounds  repository.Rounds
	files   repository.Files // no Packs: it has not been listed
	damaged map[repository.FileID]bool
	faulty  bool  // a round would replace files, or count them as lost
	err     error // ends its checks

	hasRounds bool // that must be intact
}

// formerListing is what a verification has seen of a repository that is no longer in use.
type formerListing struct {
	files   repository.Files
	failure string // why it cannot be listed, to follow "needs data in"
}

// Add notes the packs that the data of a row needs. data may be nil.
func (v *Verification) Add(data *metapb.Data) {
	for _, ref := range data.GetOffsite() {
		id := repository.ID(ref.Repository)
		if v.named == nil {
			v.named = map[repository.ID]repository.UseTable{}
		}
		if v.named[id] == nil {
			v.named[id] = repository.UseTable{}
		}
		v.absent = v.absent || len(ref.Extents) == 0
		for _, e := range ref.Extents {
			v.named[id].Add(repository.PackUse{Pack: packOf(e), End: int64(e.Offset) + int64(e.Length)})
		}
	}
}

// packOf tolerates a malformed ID, which then is in no listing.
func packOf(e *metapb.PackExtent) (pack repository.FileID) {
	copy(pack[:], e.GetPack())
	return pack
}

// Load reads which repositories are in use, and has incomplete searches repeated. It waits for no provider.
func (v *Verification) Load(ctx context.Context) error {
	all, err := v.Service.Attachments(ctx)
	if err != nil {
		return err
	}
	listed := map[repository.ID]*listing{}
	var skipped []string
	for _, a := range all {
		st, err := v.Service.State(ctx, a.ID)
		if err != nil {
			return err
		}
		_, siteErr := v.Service.cfg.Sites.Get(ctx, a.Location.Site)
		isStopped := a.Backup == nil && st.Backup != nil && siteErr == nil
		isWatched := isStopped && a.isWatched(st, v.Service.cfg.Now())
		if v.named[a.ID] != nil || InUse(all, a, st) || isWatched {
			listed[a.ID] = &listing{Attachment: a, state: st, damaged: map[repository.FileID]bool{}, hasRounds: a.getsRounds() || isWatched}
		}
		if isStopped && !isWatched && !a.getsRounds() {
			skipped = append(skipped, a.Location.String()+": the rounds of this stopped backup are not checked. 'cairn backup list' does that")
		}
	}
	v.skipped = skipped
	v.all, v.listed, v.former = all, listed, map[repository.ID]formerListing{}
	v.search, err = v.Service.Search(ctx)
	_ = v.Service.repeatIncompleteSearches(ctx) // otherwise, the doubt stays until the next verification
	return err
}

// IsNeeded reports whether Run has anything to say.
func (v *Verification) IsNeeded() bool { return len(v.listed)+len(v.named)+len(v.skipped) > 0 }

// Run checks the repositories, and adds the results to the report. One that cannot be read counts as not checked.
func (v *Verification) Run(ctx context.Context, report *status.Report) {
	v.report, report.Offsite = report, v.IsNeeded()
	report.Notes = append(report.Notes, v.skipped...)
	var all []*listing
	for _, l := range v.listed {
		all = append(all, l)
	}
	slices.SortFunc(all, func(a, b *listing) int { return strings.Compare(a.Location.String(), b.Location.String()) })
	// A round may name packs in any repository, so all rounds are listed before any files.
	for _, step := range []func(context.Context, *listing) error{v.listRounds, v.checkFiles, v.checkKeyFile, v.checkRounds} {
		for _, l := range all {
			if l.err == nil {
				l.err = step(ctx, l)
			}
		}
	}
	for _, l := range all {
		if (l.faulty && l.getsRounds()) || l.countFaults(v.named[l.ID]) > 0 {
			_, _ = v.Service.RequestRound(ctx, l.ID) // otherwise, the daily one follows
		}
		if l.err != nil {
			report.NotChecked = append(report.NotChecked, status.NotChecked{
				What: "the off-site data in " + l.Location.String(),
				Why:  fmt.Sprintf("Verify again when the bucket can be read: %s.", errs.Message(l.err)),
			})
		}
	}
}

func (v *Verification) note(l *listing, text string) {
	v.report.Notes = append(v.report.Notes, l.Location.String()+": "+text)
}

func (v *Verification) problem(l *listing, detail string) {
	l.faulty = true
	v.report.Add(status.Problem{Kind: KindFile, Detail: l.Location.String() + ": " + detail})
}

func (v *Verification) listRounds(ctx context.Context, l *listing) (err error) {
	if l.repo, err = v.Service.Open(ctx, l.ID); err != nil {
		return err
	}
	l.rounds, err = l.repo.Rounds(ctx)
	if errors.Is(err, repository.ErrNoBucket) {
		l.files = repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}}
		if l.hasRounds {
			v.problem(l, repository.ErrNoBucket.Error())
		}
	}
	return err
}

// checkFiles lists the packs and pieces, counts the orphans, and reads the sample.
func (v *Verification) checkFiles(ctx context.Context, l *listing) error {
	files, err := l.repo.Files(ctx)
	if err != nil {
		return err
	}
	l.files = files
	for _, pack := range l.state.Damaged {
		l.damaged[pack] = true
	}
	v.note(l, fmt.Sprintf("the listing has %s of data and metadata (%s), and %s", status.Plural(files.Count(), "file"),
		status.Bytes(files.Bytes()), status.Plural(len(l.rounds.Restorable()), "round")))
	orphans, err := v.countOrphans(ctx, l)
	if err != nil || v.Sample == 0 {
		return err
	}
	return v.readSample(ctx, l, orphans)
}

func (v *Verification) countOrphans(ctx context.Context, l *listing) (repository.Files, error) {
	unused, err := l.repo.FindUnused(ctx, time.Time{})
	if repository.IsFileFault(err) && !errors.Is(err, repository.ErrArchived) {
		v.problem(l, "orphaned files cannot be counted or deleted, because a manifest is unreadable: "+errs.Message(err))
		return repository.Files{}, nil
	}
	if err != nil {
		return repository.Files{}, err
	}
	for use := range v.named[l.ID].All() { // the next round will name it
		unused.Files.Packs.Delete(use.Pack)
		unused.Due.Packs.Delete(use.Pack)
	}
	if n := unused.Files.Count(); n > 0 {
		v.note(l, fmt.Sprintf("orphaned files, which no round or object needs: %d (%s). The next pruning deletes %d of them; "+
			"the others may be work in progress, and are deleted later", n, status.Bytes(unused.Files.Bytes()), unused.Due.Count()))
	}
	return unused.Files, nil
}

// readSample reads the packs that are known to be damaged, because an operator may have put them back, and then random ones.
func (v *Verification) readSample(ctx context.Context, l *listing, orphans repository.Files) error {
	var sample []repository.FileID
	var random, archived int
	for pack, file := range l.files.Packs.All() { // in random order
		switch _, orphaned := orphans.Packs.Get(pack); {
		case orphaned:
		case file.Archived:
			archived++
		case l.damaged[pack]:
			sample = append(sample, pack)
		case random < v.Sample:
			sample, random = append(sample, pack), random+1
		}
	}
	var damaged, restored []repository.FileID
	var read, bytes int64
	var failure error
	for _, pack := range sample {
		err := v.Service.Reader.Verify(ctx, l.repo, pack)
		if errors.Is(err, repository.ErrArchived) { // not every provider shows that in its listings
			archived++
			continue
		}
		if err != nil && !repository.IsFileFault(err) {
			failure = err
			break
		}
		read, bytes = read+1, bytes+l.files.Packs.Of(pack).Bytes
		if err != nil {
			damaged = append(damaged, pack)
		} else if l.damaged[pack] {
			restored = append(restored, pack)
		}
		l.damaged[pack] = err != nil
	}
	v.report.OffsiteReadBytes += bytes
	v.note(l, fmt.Sprintf("read %d of %s (%s): %d damaged",
		read, status.Plural(l.files.Packs.Len(), "pack"), status.Bytes(bytes), len(damaged)))
	if archived > 0 {
		v.note(l, fmt.Sprintf("packs that the provider has archived are not read: %d", archived))
	}
	if len(restored) > 0 {
		failure = errors.Join(failure, v.Service.forgetDamaged(ctx, l.ID, restored))
	}
	if len(damaged) > 0 {
		failure = errors.Join(failure, v.Service.ReportDamaged(ctx, l.ID, damaged))
	}
	return failure
}

func (v *Verification) checkKeyFile(ctx context.Context, l *listing) error {
	if !l.hasRounds {
		return nil
	}
	for _, file := range l.keyFiles() {
		found, err := l.repo.HasKeyFile(ctx, file)
		if repository.IsFileFault(err) {
			v.problem(l, "the key file is archived, so a restore would have to wait for it. Let the provider archive only the folder data/")
			return nil
		}
		if err != nil {
			return err
		}
		if !found {
			v.problem(l, "the key file is missing or damaged, so the passphrase cannot open the bucket. The next round writes it again")
			return nil
		}
	}
	return nil
}

// checkRounds names the kept rounds that lack files. One of a tier is a problem only until the store has written an intact one.
func (v *Verification) checkRounds(ctx context.Context, l *listing) error {
	if !l.hasRounds {
		return nil
	}
	own := l.state.Issued.Writer
	if last := l.state.Last; last != nil && last.Name.Writer == own {
		if listed := l.rounds.Last(own, last.Name.Kind); listed == nil || listed.Number < last.Name.Number {
			v.problem(l, fmt.Sprintf("the last round, %s, is missing. Check that no rule or program deletes objects there", last.Name.Label()))
		}
	}
	replaced, expired := map[repository.Kind]bool{}, l.rounds.Expired()
	for _, round := range slices.Backward(l.rounds.Restorable()) {
		if expired[round.RoundName] {
			continue
		}
		lacks, unlisted, err := v.lackOf(ctx, l, round)
		switch {
		case err != nil:
			return err
		case lacks == "" && unlisted != "" && replaced[round.Kind]:
			v.note(l, fmt.Sprintf("round %s needs data in %s", round.Label(), unlisted))
		case lacks == "" && unlisted != "":
			v.report.NotChecked = append(v.report.NotChecked, status.NotChecked{
				What: fmt.Sprintf("round %s in %s", round.Label(), l.Location), Why: fmt.Sprintf("It needs data in %s.", unlisted),
			})
		case lacks == "" && round.Writer == own:
			replaced[round.Kind], replaced[repository.Tier] = true, true
		case lacks == "":
		case replaced[round.Kind] && round.Kind == repository.Tier:
			v.note(l, fmt.Sprintf("round %s cannot be restored completely, but a later one can: %s", round.Label(), lacks))
		case replaced[round.Kind]:
			v.problem(l, fmt.Sprintf("round %s cannot be restored completely, although a later one can: %s. "+
				"This ends when you put the files back, or when the round expires", round.Label(), lacks))
		default:
			v.problem(l, fmt.Sprintf("round %s cannot be restored completely: %s. The next round uploads again what the store still has",
				round.Label(), lacks))
		}
	}
	return nil
}

// lackOf returns what a round is known to lack, and a place that it needs and that was not listed, with the cause. Both may be "".
func (v *Verification) lackOf(ctx context.Context, l *listing, round repository.Round) (lacks, unlisted string, err error) {
	m, err := l.repo.Manifest(ctx, round.RoundName)
	if errors.Is(err, repository.ErrMissing) || errors.Is(err, repository.ErrDamaged) {
		return "its manifest is unreadable", "", nil
	}
	if err != nil {
		return "", "", err
	}
	if previous := m.Previous; previous != nil && !l.rounds.Has(*previous) && isWithinRetention(m, round, l.rounds, v.Service.cfg.Now()) {
		v.problem(l, fmt.Sprintf("round %s is missing, although it has not expired. Check that no rule or program deletes objects there",
			previous.Label()))
	}
	var pieces, packs int
	for piece := range m.Pieces() {
		if !l.files.HasPiece(piece) {
			pieces++
		}
	}
	for id, uses := range m.Packs() {
		if other := v.listed[id]; other != nil {
			packs += other.countFaults(uses)
		} else if former := v.listFormer(ctx, id); former.failure == "" {
			packs += int(former.files.CountMissing(uses))
		} else {
			unlisted = former.failure
		}
	}
	if left := leftPlaces(m.Others, v.all); len(left) > 0 {
		unlisted = left[0] + ", which is not checked, because the store now uses a copy of it"
	}
	if pieces+packs > 0 {
		lacks = fmt.Sprintf("it lacks %s with data and %s with metadata", status.Plural(packs, "file"), status.Plural(pieces, "file"))
	}
	return lacks, unlisted, nil
}

// listFormer lists a repository that is no longer in use, once.
func (v *Verification) listFormer(ctx context.Context, id repository.ID) formerListing {
	if former, known := v.former[id]; known {
		return former
	}
	var former formerListing
	if a, err := v.Service.Attachment(ctx, id); err != nil {
		former.failure = "another bucket, which cannot be listed: " + errs.Message(err)
	} else if former.files, err = v.Service.intactFiles(ctx, id); err != nil {
		former.failure = fmt.Sprintf("%s, which cannot be listed: %s", a.Location, errs.Message(err))
	}
	v.former[id] = former
	return former
}

func (l *listing) countFaults(uses repository.UseTable) (packs int) {
	for use := range uses.All() {
		if l.faultOf(use.Pack, use.End) != "" {
			packs++
		}
	}
	return packs
}

// faultOf returns what is wrong with a pack that is needed up to end, or "" if nothing is known to be.
func (l *listing) faultOf(pack repository.FileID, end int64) string {
	switch _, listed := l.files.Packs.Get(pack); {
	case l.files.Packs == nil:
		return ""
	case !listed:
		return "missing"
	case !l.files.HasPack(repository.PackUse{Pack: pack, End: end}):
		return "too short"
	case l.damaged[pack]:
		return "damaged"
	}
	return ""
}

// HasFaults reports whether Fault may find anything.
func (v *Verification) HasFaults() bool {
	for id, packs := range v.named {
		if v.listed[id] == nil || v.listed[id].countFaults(packs) > 0 {
			return true
		}
	}
	return v.absent
}

// Fault returns why the data of a row may be unreadable, or "". data may be nil.
func (v *Verification) Fault(data *metapb.Data) string {
	for _, ref := range data.GetOffsite() {
		id := repository.ID(ref.Repository)
		l := v.listed[id]
		if len(ref.Extents) == 0 {
			return "the data is not in the bucket from which this store was restored: " +
				cmp.Or(v.search.Doubt(), "delete the object, or upload it again")
		}
		if l == nil && v.named[id] != nil {
			return forgottenBucket
		}
		for _, e := range ref.Extents {
			pack := packOf(e)
			if beforeListing := v.named[id].Has(pack); !beforeListing {
				continue
			}
			fault := l.faultOf(pack, int64(e.Offset)+int64(e.Length))
			if fault == "damaged" {
				return fmt.Sprintf("the file %s with its data is damaged at the provider, perhaps in another place: put the file back, "+
					"or copy the object onto itself if it is readable, or upload it again", l.repo.PackPath(pack))
			}
			if fault != "" {
				return fmt.Sprintf("the file %s with its data is %s at the provider: put the file back, or upload the object again",
					l.repo.PackPath(pack), fault)
			}
		}
	}
	return ""
}
