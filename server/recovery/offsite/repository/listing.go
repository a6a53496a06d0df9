package repository

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const day = 24 * time.Hour

// Round is a manifest in a listing.
type Round struct {
	RoundName
	// Written is by the provider's clock, and never before that of the writer's earlier manifests. In a copy of the bucket, the
	// files have arrived in any order.
	Written time.Time
}

// Rounds are the manifests of all writers, the oldest first.
type Rounds []Round

// Rounds lists the manifests.
func (b *Bucket) Rounds(ctx context.Context) (all Rounds, err error) {
	for entry, err := range b.list(ctx, roundsFolder) {
		if err != nil {
			return nil, err
		}
		if name, ok := parseRoundName(entry.Key); ok {
			all = append(all, Round{name, entry.Modified})
		}
	}
	slices.SortFunc(all, compareNumbers)
	latest := map[Writer]time.Time{}
	for i, r := range all {
		if r.Written.After(latest[r.Writer]) {
			latest[r.Writer] = r.Written
		}
		all[i].Written = latest[r.Writer]
	}
	slices.SortStableFunc(all, func(a, b Round) int { return a.Written.Compare(b.Written) })
	return all, nil
}

func compareNumbers(a, b Round) int { return cmp.Compare(a.Number, b.Number) }

// Last returns the writer's manifest of one of these kinds with the highest number, or nil.
func (all Rounds) Last(writer Writer, kinds ...Kind) (last *Round) {
	for i := range all {
		r := &all[i]
		if r.Writer == writer && slices.Contains(kinds, r.Kind) && (last == nil || r.Number > last.Number) {
			last = r
		}
	}
	return last
}

// Has reports whether a manifest is listed.
func (all Rounds) Has(name RoundName) bool {
	return slices.ContainsFunc(all, func(r Round) bool { return r.RoundName == name })
}

// Restorable returns the complete rounds, including those that have expired and are not deleted yet.
func (all Rounds) Restorable() Rounds {
	return slices.DeleteFunc(slices.Clone(all), func(r Round) bool { return !r.Kind.Restorable() })
}

// Expired returns the manifests whose retention has passed. The next prunings of any writer may delete them.
func (all Rounds) Expired() map[RoundName]bool { return all.expiredAt(all.now()) }

// File is a pack or piece in a listing. Providers keep Written when they move a file to another class.
type File struct {
	Bytes    int64
	Written  int64 // unix seconds, by the provider's clock
	Archived bool  // in a class that needs a retrieval
}

// Files are the packs and pieces of a repository.
type Files struct{ Packs, Pieces FileTable }

// Files lists the packs and pieces.
func (b *Bucket) Files(ctx context.Context) (files Files, err error) {
	if files.Packs, err = b.listFiles(ctx, packsFolder); err != nil {
		return files, err
	}
	files.Pieces, err = b.listFiles(ctx, piecesFolder)
	return files, err
}

// listFiles ignores what cairn has not named, so that it is never deleted.
func (b *Bucket) listFiles(ctx context.Context, folder string) (FileTable, error) {
	files := FileTable{}
	for entry, err := range b.list(ctx, folder) {
		if err != nil {
			return nil, err
		}
		var id FileID
		if id.UnmarshalText([]byte(entry.Key)) == nil && id.String() == entry.Key {
			archived := entry.Class == "GLACIER" || entry.Class == "DEEP_ARCHIVE"
			files.Set(id, File{Bytes: entry.Size, Written: entry.Modified.Unix(), Archived: archived})
		}
	}
	return files, nil
}

// HasPack reports whether the pack is listed, and long enough for its use.
func (f Files) HasPack(use PackUse) bool { return f.Packs.Of(use.Pack).Bytes >= FileBytes(use.End) }

// HasPiece reports whether the piece is listed with its size.
func (f Files) HasPiece(p *Piece) bool { return f.Pieces.Of(p.ID).Bytes == p.FileBytes }

// CountMissing returns how many of the packs HasPack rejects.
func (f Files) CountMissing(packs UseTable) (missing int64) {
	for use := range packs.All() {
		if !f.HasPack(use) {
			missing++
		}
	}
	return missing
}

// Count returns the number of files.
func (f Files) Count() int { return f.Packs.Len() + f.Pieces.Len() }

// Bytes returns the size of all files.
func (f Files) Bytes() (sum int64) {
	for _, files := range []FileTable{f.Packs, f.Pieces} {
		for _, file := range files.All() {
			sum += file.Bytes
		}
	}
	return sum
}

// Sample returns the oldest and the largest pack and piece. The rules of providers select by folder, age and size.
func (f Files) Sample() Files {
	return Files{Packs: f.Packs.oldestAndLargest(), Pieces: f.Pieces.oldestAndLargest()}
}

func (t FileTable) oldestAndLargest() FileTable {
	var oldest, largest *FileID
	for id, file := range t.All() {
		if oldest == nil || file.Written < t.Of(*oldest).Written {
			oldest = new(id)
		}
		if largest == nil || file.Bytes > t.Of(*largest).Bytes {
			largest = new(id)
		}
	}
	sample := FileTable{}
	if oldest != nil {
		sample.Set(*oldest, t.Of(*oldest))
		sample.Set(*largest, t.Of(*largest))
	}
	return sample
}
