package repository

import (
	"bytes"
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"iter"
	"time"

	"github.com/klauspost/compress/zstd"

	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Format is the newest format of manifests that this version of cairn reads and writes.
const Format = 1

// documentBytesMax limits the file of a manifest or piece, and the rows of a piece.
const documentBytesMax = 1 << 30

// Manifest describes a round, or other files that must stay: see Kind.
type Manifest struct {
	Name RoundName `json:"-"`

	Format   int       `json:"format"`
	Software string    `json:"software,omitempty"`
	Began    time.Time `json:"began,omitzero"` // everything acknowledged before this time is included
	Ended    time.Time `json:"ended,omitzero"` // nothing written after this time is included
	// Groups are the ranges in the order of their keys, and then the system group.
	Groups []Group  `json:"groups,omitempty"`
	Pinned PackUses `json:"pinned,omitempty"` // packs that no piece names
	// Secrets are the keys that open the rows. This package does not interpret them.
	Secrets json.RawMessage `json:"secrets,omitempty"`
	Totals  Totals          `json:"totals,omitzero"`
	// Others are the other repositories that have data of its rows.
	Others []Location `json:"others,omitempty"`
	// Without are the storage classes whose data the operator has left out, as far as it is in a tier.
	Without []storage.StorageClass `json:"without,omitempty"`
	// Fuller is an earlier round of the writer that has over twice the bytes, and is still within its retention.
	Fuller *FullerRound `json:"fuller,omitempty"`
	// Previous is the backup round that this one succeeds, so that its loss is noticed.
	Previous *RoundName `json:"previous,omitempty"`
}

// FullerRound is a backup round after which the store has lost most of its data, by a mistake or an attack.
type FullerRound struct {
	Name  RoundName `json:"name"`
	Began time.Time `json:"began"`
	Bytes int64     `json:"bytes"` // Totals.HeldBytes
}

// Group has the rows of a range or of the system group. Answer counts them as they were in the store.
type Group struct {
	backup.Answer
	Pieces []*Piece `json:"pieces"`
}

// Piece describes a file with consecutive rows.
type Piece struct {
	ID        FileID   `json:"id"`
	FileBytes int64    `json:"file_bytes"`
	RowBytes  int64    `json:"row_bytes"` // before their compression
	First     []byte   `json:"first"`     // raw key
	Last      []byte   `json:"last"`
	Digest    []byte   `json:"digest,omitempty"` // of the rows as they were in the store; none: the piece must not be reused
	Packs     PackUses `json:"packs,omitempty"`
	Totals    Totals   `json:"totals,omitzero"`
}

// Totals counts rows and their data.
type Totals struct {
	Versions int64 `json:"versions,omitempty"` // without delete markers
	Bytes    int64 `json:"bytes,omitempty"`    // of these
	// Absent are the versions and parts whose data the round lacks: a tier round does not copy it, or it was unreadable.
	Absent int64 `json:"absent,omitempty"`
	// UnfoundBytes is the uncompressed data of those that the store itself lacks, because it was restored without it.
	UnfoundBytes int64 `json:"unfound_bytes,omitempty"`
	// Importing are the versions whose data an import has not copied yet.
	Importing int64 `json:"importing,omitempty"`
	// TierBytes are the stored bytes that a backup has copied of versions whose class belongs in a tier.
	TierBytes int64 `json:"tier_bytes,omitempty" since:"9"`
	// TierFootprint is the same data as the store's counters have it, without compression.
	TierFootprint int64 `json:"tier_footprint,omitempty" since:"9"`
	// LeftOut are the versions and parts whose data a backup only names, because of Manifest.Without.
	LeftOut int64 `json:"left_out,omitempty" since:"9"`
	// Uncopied are those of Absent whose data it still names, in another repository that did not supply it.
	Uncopied int64 `json:"uncopied,omitempty" since:"9"`
	// Keyless are the versions whose KMS key was deleted. Only the manifest of a backup counts them.
	Keyless int64 `json:"keyless,omitempty" since:"9"`
	// LackingBytes is the part of Bytes that is absent, importing, left out or keyless.
	LackingBytes int64 `json:"lacking_bytes,omitempty" since:"9"`
	// LostPacks are missing or damaged at a provider, and the store has no other copy. Only a manifest counts them.
	LostPacks int64 `json:"lost_packs,omitempty"`
}

// HeldBytes returns Bytes without the data that the round lacks.
func (t *Totals) HeldBytes() int64 { return max(0, t.Bytes-t.LackingBytes) }

// Add adds other counts.
func (t *Totals) Add(o Totals) {
	t.Versions += o.Versions
	t.Bytes += o.Bytes
	t.Absent += o.Absent
	t.UnfoundBytes += o.UnfoundBytes
	t.Importing += o.Importing
	t.TierBytes += o.TierBytes
	t.TierFootprint += o.TierFootprint
	t.LeftOut += o.LeftOut
	t.Keyless += o.Keyless
	t.LackingBytes += o.LackingBytes
	t.Uncopied += o.Uncopied
	t.LostPacks += o.LostPacks
}

// Pieces yields the pieces of all groups. m may be nil.
func (m *Manifest) Pieces() iter.Seq[*Piece] {
	return func(yield func(*Piece) bool) {
		for g := 0; m != nil && g < len(m.Groups); g++ {
			for _, piece := range m.Groups[g].Pieces {
				if !yield(piece) {
					return
				}
			}
		}
	}
}

// Packs returns the use of all packs by all pieces, for each repository. m may be nil.
func (m *Manifest) Packs() map[ID]UseTable {
	all := map[ID]UseTable{}
	for piece := range m.Pieces() {
		for use := range piece.Packs.All() {
			if all[use.Repository] == nil {
				all[use.Repository] = UseTable{}
			}
			all[use.Repository].Add(use)
		}
	}
	return all
}

func newEncoder(w io.Writer) (*zstd.Encoder, error) {
	return zstd.NewWriter(w,
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
}

func newDecoder(r io.Reader) (*zstd.Decoder, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(documentBytesMax))
}

// putDocument seals and writes a compressed manifest or piece, and returns the size of its file.
func (r *Repository) putDocument(ctx context.Context, name string, compressed []byte) (int64, error) {
	file := r.Key.Secret.Seal(compressed, name)
	if len(file) > documentBytesMax {
		return 0, errs.New(errs.EntityTooLarge, "repository", r.Location.String(), "the store has too much data for one backup")
	}
	return int64(len(file)), r.put(ctx, name, file, nil)
}

// getDocument is the inverse of putDocument.
func (r *Repository) getDocument(ctx context.Context, name string) (compressed []byte, err error) {
	file, err := r.get(ctx, name, documentBytesMax)
	if err != nil {
		return nil, err
	}
	if compressed, err = r.Key.Secret.Open(file, name); err != nil {
		return nil, r.fileFault(name, ErrDamaged)
	}
	return compressed, nil
}

// streamedJSON are the rules of encoding/json, except the one that needs the whole text in memory.
func streamedJSON() json.Options {
	return jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
}

// PutManifest writes m under its name. A round is complete from then on.
func (r *Repository) PutManifest(ctx context.Context, m *Manifest) error {
	m.Format = Format
	var compressed bytes.Buffer
	encoder, err := newEncoder(&compressed)
	if err != nil {
		return err
	}
	if err := errors.Join(jsonv2.MarshalWrite(encoder, m, streamedJSON()), encoder.Close()); err != nil {
		return err
	}
	_, err = r.putDocument(ctx, roundsFolder+m.Name.String(), compressed.Bytes())
	return err
}

// CheckManifest returns an error unless the file of a manifest is intact.
func (r *Repository) CheckManifest(ctx context.Context, name RoundName) error {
	_, err := r.getDocument(ctx, roundsFolder+name.String())
	return err
}

// Manifest reads a manifest. NotImplemented: a later release has written it.
func (r *Repository) Manifest(ctx context.Context, name RoundName) (*Manifest, error) {
	compressed, err := r.getDocument(ctx, roundsFolder+name.String())
	if err != nil {
		return nil, err
	}
	decoder, err := newDecoder(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	m := &Manifest{Name: name}
	err = jsonv2.UnmarshalRead(decoder, m, streamedJSON())
	if m.Format > Format { // it is the first field
		return nil, errs.Newf(errs.NotImplemented, "repository", r.Location.String(),
			"a round has format %d, and this version reads up to %d: use the newer version", m.Format, Format)
	}
	if err == nil && !m.isWellFormed() {
		return nil, r.fileFault(roundsFolder+name.String(), ErrDamaged)
	}
	return m, err
}

func (m *Manifest) isWellFormed() bool {
	for piece := range m.Pieces() {
		if piece == nil || !piece.Packs.isWellFormed() {
			return false
		}
	}
	return m.Pinned.isWellFormed()
}

// PutPiece writes rows, and sets the sizes of p.
func (r *Repository) PutPiece(ctx context.Context, p *Piece, rows []byte) error {
	encoder, err := newEncoder(nil)
	if err != nil {
		return err
	}
	p.RowBytes = int64(len(rows))
	p.FileBytes, err = r.putDocument(ctx, piecesFolder+p.ID.String(), encoder.EncodeAll(rows, nil))
	return err
}

// Rows returns the rows of a piece, for metarpc.CutRow.
func (r *Repository) Rows(ctx context.Context, p *Piece) ([]byte, error) {
	compressed, err := r.getDocument(ctx, piecesFolder+p.ID.String())
	if err != nil {
		return nil, err
	}
	decoder, err := newDecoder(nil)
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(compressed, nil)
}
