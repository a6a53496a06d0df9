package offsite

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/keys/keyfile"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const (
	attachmentPrefix = "offsite/repository/"
	// AttachmentsMax is how many repositories a store can have used.
	AttachmentsMax = 64

	passphraseLengthMin = 12
)

// Attachment is a repository that the store uses or has used.
type Attachment struct {
	ID        repository.ID       `json:"id,string"`
	Location  repository.Location `json:"location"`
	SealedKey []byte              `json:"sealed_key"`
	KeyFile   []byte              `json:"key_file"` // is written again if the provider loses it
	// EarlierKeyFiles are kept like KeyFile, so that no added passphrase takes the place of the operator's.
	EarlierKeyFiles [][]byte `json:"earlier_key_files,omitempty" since:"9"`
	// PassphraseSet is when KeyFile got its passphrase, or when the store first opened it.
	PassphraseSet time.Time `json:"passphrase_set"`

	Backup  *Schedule              `json:"backup,omitempty"`  // at most one attachment has one
	Classes []storage.StorageClass `json:"classes,omitempty"` // whose data belongs here; each is in at most one attachment
	// LeftOut means that the backup only names the data here, because Schedule.Without has its classes, or had them until they left.
	LeftOut bool `json:"left_out,omitempty" since:"9"`
	// Former is the backup into this repository before it was last weakened.
	Former *FormerBackup `json:"former,omitempty" since:"9"`
	// Stopped is the last schedule of a backup that no longer goes here.
	Stopped *Schedule `json:"stopped,omitempty" since:"9"`
}

func (a *Attachment) keyFiles() [][]byte { return append(slices.Clone(a.EarlierKeyFiles), a.KeyFile) }

// getsRounds reports whether the store writes to the repository. One that it has left gets nothing, even while data comes home
// from there: its passphrase may have leaked, and a round has the store's keys.
func (a *Attachment) getsRounds() bool { return a.Backup != nil || len(a.Classes) > 0 }

func attachmentKey(id repository.ID) string { return fmt.Sprintf("%s%016x", attachmentPrefix, id) }

func keyPurpose(id repository.ID) string { return fmt.Sprintf("key of repository %016x", id) }

// Attachments returns all repositories, from this node's copy of the configuration.
func (s *Service) Attachments(ctx context.Context) (all []*Attachment, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) error {
		all, err = readAttachments(rows.New(sys, operation))
		return err
	})
	return all, err
}

func readAttachments(t *rows.Tx) (all []*Attachment, err error) {
	for after, more := "", true; more; {
		var page []sysstate.Identity
		if page, more, err = t.Reader.IdentityPage(attachmentPrefix, after, AttachmentsMax); err != nil {
			return nil, err
		}
		for _, row := range page {
			a, err := rows.Get[Attachment](t, row.Key)
			if err != nil {
				return nil, err
			}
			if after = row.Key; a != nil {
				all = append(all, a)
			}
		}
	}
	return all, nil
}

const forgottenBucket = "the data is in a bucket that the store has forgotten: " +
	"name that bucket again, with its passphrase, in 'cairn media'"

// DecodeAttachment returns the attachment in a row of the system group, or nil for other rows.
func DecodeAttachment(key string, value []byte) (*Attachment, error) {
	if !strings.HasPrefix(key, attachmentPrefix) {
		return nil, nil
	}
	a := &Attachment{}
	return a, rows.Decode(operation, key, value, a)
}

// Attachment returns one repository. Corrupt: the store does not know it.
func (s *Service) Attachment(ctx context.Context, id repository.ID) (a *Attachment, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) error {
		a, err = rows.Get[Attachment](rows.New(sys, operation), attachmentKey(id))
		return err
	})
	if err == nil && a == nil {
		err = errs.New(errs.Corrupt, operation, "", forgottenBucket)
	}
	return a, err
}

// Change calls fn, possibly more than once, and stores the attachments that it has changed.
func (s *Service) Change(ctx context.Context, fn func(all []*Attachment) error) error {
	return s.change(ctx, func(_ *rows.Tx, all []*Attachment) error { return fn(all) })
}

// change is Change with the transaction.
func (s *Service) change(ctx context.Context, fn func(*rows.Tx, []*Attachment) error) error {
	defer s.Wake()
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		all, err := readAttachments(t)
		if err == nil {
			err = fn(t, all)
		}
		if err == nil {
			err = markLeftOut(all)
		}
		for i := 0; i < len(all) && err == nil; i++ {
			err = t.Put(attachmentKey(all[i].ID), all[i])
		}
		return err
	})
}

// Attached is the result of Attach.
type Attached struct {
	*Attachment
	Passphrase string // if it was generated. It is stored nowhere
}

// Attach makes the store know the repository at a location, and creates that if there is none. passphrase may be empty,
// unless the repository has data and the store does not know it. For a known repository, it adds a passphrase.
func (s *Service) Attach(ctx context.Context, at repository.Location, passphrase string) (Attached, error) {
	if at.Site == site.OldStore {
		return Attached{}, errs.New(errs.InvalidArgument, operation, at.String(),
			"an import removes this site when it ends: register the store under another name")
	}
	// The provider has the key file, and so can guess at leisure.
	if passphrase != "" && utf8.RuneCountInString(passphrase) < passphraseLengthMin {
		return Attached{}, errs.Newf(errs.InvalidArgument, operation, "",
			"the passphrase is too short: use at least %d characters, or let cairn generate one", passphraseLengthMin)
	}
	all, err := s.Attachments(ctx)
	if err != nil {
		return Attached{}, err
	}
	if _, err := s.cfg.Sites.Get(ctx, at.Site); err != nil {
		return Attached{}, err
	}
	i := slices.IndexFunc(all, func(a *Attachment) bool { return a.Location == at })
	if i < 0 && len(all) >= AttachmentsMax {
		return Attached{}, errs.Newf(errs.EntityTooLarge, operation, "", "a store can use at most %d buckets: choose one again", AttachmentsMax)
	}
	b := s.bucket(0, at)
	if err := b.Ensure(ctx); err != nil {
		return Attached{}, err
	}
	out := Attached{Attachment: &Attachment{Location: at, PassphraseSet: s.cfg.Now().UTC()}}
	var key *repository.Key
	switch used, err := b.IsUsed(ctx); {
	case err != nil:
		return Attached{}, err
	case i >= 0 && passphrase == "":
		return Attached{Attachment: all[i]}, b.KeepKeyFile(ctx, all[i].KeyFile)
	case i >= 0:
		known, err := s.Open(ctx, all[i].ID)
		if err != nil {
			return Attached{}, err
		}
		key = known.Key
		opens := func(file []byte) bool {
			_, err := keyfile.Open(file, passphrase)
			return err == nil
		}
		if slices.ContainsFunc(all[i].keyFiles(), opens) {
			out.KeyFile, out.PassphraseSet = all[i].KeyFile, all[i].PassphraseSet
		} else if err := b.CheckRoomForKeyFile(ctx); err != nil {
			return Attached{}, err
		}
	case used && passphrase == "":
		return Attached{}, errs.New(errs.InvalidState, operation, at.String(),
			"another store has written there. To get its data back, see 'cairn restore store --help'. "+
				"Otherwise, choose an empty prefix, or add --passphrase with its passphrase to share the bucket")
	case used:
		opened, file, err := b.Open(ctx, passphrase)
		if err != nil {
			return Attached{}, err
		}
		key, out.KeyFile = opened.Key, file
	case passphrase == "":
		passphrase = keyfile.NewPassphrase()
		key, out.Passphrase = repository.NewKey(), passphrase
	default:
		// An interrupted attempt may have left a key file. A restore could not tell two keys with one passphrase apart.
		switch opened, file, err := b.Open(ctx, passphrase); {
		case err == nil:
			key, out.KeyFile = opened.Key, file
		case errs.Is(err, errs.NotFound), errs.Is(err, errs.AccessDenied):
			key = repository.NewKey()
		default:
			return Attached{}, err
		}
	}
	if known := slices.IndexFunc(all, func(a *Attachment) bool { return a.ID == key.ID }); known >= 0 && known != i {
		if err := s.checkRelocation(ctx, all[known], b, anotherBucket); err != nil {
			return Attached{}, err
		}
	}
	if out.KeyFile == nil {
		if out.KeyFile, err = key.File(passphrase); err != nil {
			return Attached{}, err
		}
	}
	if err := b.KeepKeyFile(ctx, out.KeyFile); err != nil {
		return Attached{}, err
	}
	return out, s.record(ctx, out.Attachment, key)
}

// succeed takes over the uses and key files of the same repository.
func (a *Attachment) succeed(before *Attachment) {
	next := *before
	next.Location, next.SealedKey = a.Location, a.SealedKey
	if !slices.ContainsFunc(before.keyFiles(), func(file []byte) bool { return bytes.Equal(file, a.KeyFile) }) {
		next.EarlierKeyFiles, next.KeyFile, next.PassphraseSet = before.keyFiles(), a.KeyFile, a.PassphraseSet
	}
	*a = next
}

// record stores an attachment with its key. A repository that was copied to another location keeps its uses.
func (s *Service) record(ctx context.Context, a *Attachment, key *repository.Key) error {
	sealer, err := s.cfg.Key(ctx)
	if err != nil {
		return err
	}
	a.ID, a.SealedKey = key.ID, sealer.Seal(key.Secret[:], keyPurpose(key.ID))
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		all, err := readAttachments(t)
		if err != nil {
			return err
		}
		var hasMoved bool
		for _, other := range all {
			if other.ID == a.ID {
				hasMoved = other.Location != a.Location
				a.succeed(other)
			} else if other.Location == a.Location {
				return errs.New(errs.Conflict, operation, a.Location.String(), "another command has just begun to use this bucket: try again")
			}
		}
		if err := t.Put(attachmentKey(a.ID), a); err != nil || !hasMoved {
			return err
		}
		if backup := BackupOf(all); backup != nil && backup.ID != a.ID { // its last round may name the former place
			if err := updateState(t, backup.ID, (*State).requestRound); err != nil {
				return err
			}
		}
		return updateState(t, a.ID, (*State).requestRound) // it reports what the copy lacks
	})
}
