package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Round is a round whose pieces are all there.
type Round struct {
	*repository.Manifest
	Attachments []*offsite.Attachment
	RuleSites   map[string]bool // that replication rules name
	// SharesBuckets means that buckets have a home, as those of a pair do.
	SharesBuckets bool
	Notes         []string // see Result

	archive *Archive
}

// Round chooses a round as Options describe it, and compares it with the files in the repository.
func (a *Archive) Round(ctx context.Context, label string, before time.Time) (*Round, error) {
	all, err := a.Rounds(ctx)
	if err != nil {
		return nil, err
	}
	chosen, err := choose(all, label, before)
	if err != nil {
		return nil, err
	}
	r := &Round{archive: a, RuleSites: map[string]bool{}}
	if r.Manifest, err = a.Manifest(ctx, chosen.RoundName); err != nil {
		return nil, withAdvice(err)
	}
	if len(r.Groups) < 2 {
		return nil, errs.New(errs.Corrupt, operation, chosen.Label(), "the round has no metadata: choose another one with --round")
	}
	if format := topology.Format(r.System().StoreFormat); format > topology.FormatNewest {
		return nil, errs.Newf(errs.NotImplemented, operation, "", "the round has metadata of format %d, and this version reads up to %d: "+
			"restore it with cairn %s or a later version", format, topology.FormatNewest, r.Software)
	}
	if label == "" {
		if err := r.checkNotEmptied(all); err != nil {
			return nil, err
		}
	}
	if label == "" && before.IsZero() {
		if err := r.checkIsSuccessor(ctx, all); err != nil {
			return nil, withAdvice(err)
		}
	}
	files, err := a.Files(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.checkPieces(ctx, files); err != nil {
		return nil, err
	}
	if newest := all.Last(chosen.Writer, repository.Tier); label == "" && before.IsZero() && newest != nil && newest.Number > chosen.Number {
		r.note("The backup into this bucket was stopped. Round %s is newer, but has only the data of tiers.", newest.Label())
	}
	if all.Expired()[chosen.RoundName] {
		r.note("This round has expired, so a store that still uses the bucket may delete its files at any time.")
	}
	r.noteGaps(files)
	r.noteOthers()
	return r, r.readSettings(ctx)
}

// withAdvice adds the way around a file that is lost or archived.
func withAdvice(err error) error {
	if errors.Is(err, repository.ErrArchived) {
		return fmt.Errorf("%w. cairn has requested it: repeat this command in some hours", err)
	}
	if errors.Is(err, repository.ErrMissing) || errors.Is(err, repository.ErrDamaged) {
		return fmt.Errorf("%w. Choose another round with --round: --list shows them", err)
	}
	return err
}

func (r *Round) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// System returns the system group.
func (r *Round) System() *repository.Group { return &r.Groups[len(r.Groups)-1] }

// checkPieces rejects a round that lacks metadata. It starts the retrieval of all archived pieces, so that one wait is enough.
func (r *Round) checkPieces(ctx context.Context, files repository.Files) error {
	var missing []string
	for piece := range r.Pieces() {
		if !files.HasPiece(piece) {
			missing = append(missing, "rows/"+piece.ID.String())
		}
	}
	if len(missing) > 0 {
		return errs.Newf(errs.Corrupt, operation, r.Name.Label(), "the round lacks %s of its metadata at the provider, such as %s: "+
			"undelete what is missing, or choose another round with --round", status.Plural(len(missing), "file"), missing[0])
	}
	archived := 0
	for piece := range r.Pieces() {
		if !files.Pieces.Of(piece.ID).Archived {
			continue
		}
		if _, err := r.archive.Rows(ctx, piece); errors.Is(err, repository.ErrArchived) {
			archived++
		} else if err != nil {
			return withAdvice(err)
		}
	}
	if archived > 0 {
		return errs.Newf(errs.Unavailable, operation, r.Name.Label(), "the provider has archived %s of the metadata, and is retrieving "+
			"that now: repeat this command in some hours", status.Plural(archived, "file"))
	}
	return nil
}

// noteGaps says which data the restored store will lack.
func (r *Round) noteGaps(files repository.Files) {
	var missing, archived int
	var missingBytes int64
	for use := range r.Packs()[r.archive.Key.ID].All() {
		if !files.HasPack(use) {
			missing, missingBytes = missing+1, missingBytes+use.Bytes
		} else if files.Packs.Of(use.Pack).Archived {
			archived++
		}
	}
	if missing > 0 {
		r.note("The provider lacks %s with %s of data, so some objects cannot be read. 'cairn verify' finds them after the start.",
			status.Plural(missing, "file"), status.Bytes(missingBytes))
	}
	if archived > 0 {
		r.note("The provider has archived %s with data. Such objects can be read only after a retrieval.", status.Plural(archived, "file"))
	}
	switch absent := status.Plural(int(r.Totals.Absent-r.Totals.Uncopied), "object"); {
	case r.Name.Kind == repository.Tier:
		r.note("This round is from a tier, and is no backup. It lacks the data that was on the drives (%s). "+
			"After the start, cairn takes what it can find from the original's backup.", absent)
	case r.Totals.Absent > r.Totals.Uncopied:
		r.note("The round lacks the data of %s, which the original could not read.", absent)
	}
	if r.Totals.Keyless > 0 {
		r.note("The round lacks the KMS key of %s, because that was deleted. An earlier round may have it: --list shows the rounds.",
			status.Plural(int(r.Totals.Keyless), "object"))
	}
	if r.Totals.LostPacks > 0 {
		r.note("When the round was written, providers had lost %s with data of the store.", status.Plural(int(r.Totals.LostPacks), "file"))
	}
	if r.Totals.Importing > 0 {
		r.note("An import was running, so the data of %s is only in its old store.", status.Plural(int(r.Totals.Importing), "object"))
	}
}

// noteOthers says which data the round only names.
func (r *Round) noteOthers() {
	if r.Totals.LeftOut > 0 {
		var classes []string
		for _, class := range r.Without {
			classes = append(classes, string(class))
		}
		r.note("The backup leaves out the remote data of %s, so this round only names the data of %s.",
			strings.Join(classes, ", "), status.Plural(int(r.Totals.LeftOut), "object"))
	}
	if r.Totals.Uncopied > 0 {
		r.note("A tier did not supply the data of %s for the backup, so this round only names it.",
			status.Plural(int(r.Totals.Uncopied), "object"))
	}
	var others []string
	for _, at := range r.Others {
		others = append(others, at.String())
	}
	if len(others) > 0 {
		r.note("Some data is only in %s, and was not checked. 'cairn verify' does that after the start.", strings.Join(others, ", "))
	}
}

// readSettings reads what decides about the new store from the system group.
func (r *Round) readSettings(ctx context.Context) error {
	reader := sysstate.Transplant{
		Bucket: func(b *metapb.SysBucket) {
			r.SharesBuckets = r.SharesBuckets || b.Home.GetStore() != ""
			for _, rule := range b.Replication.GetRules() {
				r.RuleSites[rule.Site] = true
			}
		},
		Identity: func(key string, value []byte) error {
			a, err := offsite.DecodeAttachment(key, value)
			if a != nil {
				r.Attachments = append(r.Attachments, a)
			}
			return err
		},
	}
	ignore := func(_, _ []byte) error { return nil }
	if err := r.readGroup(ctx, r.System(), func(key, value []byte) error { return reader.Row(key, value, ignore) }); err != nil {
		return err
	}
	if r.Source() == nil {
		return errs.New(errs.Corrupt, operation, r.Name.Label(), "the round does not know its own bucket: choose another one with --round")
	}
	return nil
}

// Source returns the repository of the round, as the original knew it.
func (r *Round) Source() *offsite.Attachment { return r.attachment(r.archive.Key.ID) }

func (r *Round) attachment(id repository.ID) *offsite.Attachment {
	if i := slices.IndexFunc(r.Attachments, func(a *offsite.Attachment) bool { return a.ID == id }); i >= 0 {
		return r.Attachments[i]
	}
	return nil
}

// HomeBytes estimates the data that belongs on the drives. That is all except the data of tiers, and its copies.
func (r *Round) HomeBytes() (sum int64) {
	for piece := range r.Pieces() {
		for use := range piece.Packs.All() {
			if a := r.attachment(use.Repository); !use.Only || a == nil || len(a.Classes) == 0 {
				sum += use.Bytes
			}
		}
	}
	return max(0, sum-r.Totals.TierBytes)
}
