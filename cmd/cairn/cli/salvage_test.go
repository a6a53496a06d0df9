package cli

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/drive/extent"
	"cairn/test/testkit"
)

// salvageDrive is the only extent of a drive.
type salvageDrive struct {
	extent []byte
	chunks int64
}

// add stores one chunk of a write, of which only the first stripe may be present.
func (d *salvageDrive) add(write storage.WriteID, at, length int64, payload []byte) {
	const salt = 1
	if d.extent == nil {
		d.extent = extent.FileHeader{Number: 1, Salt: salt}.Encode()
	}
	d.chunks++
	header := extent.AppendShard(nil, &storage.ShardHeader{
		ID:     storage.ShardID{PG: 1, Chunk: storage.NewChunkID(d.chunks, 0).At(at)},
		Owner:  storage.Owner{Bucket: 1, Key: "key", Write: write},
		Layout: storage.Layout{Scheme: storage.Scheme{K: 1}, StripeBytes: storage.StripeBytes, Length: length},
	}, payload)
	extent.Seal(header, salt, int64(len(d.extent)), 0)
	d.extent = append(append(d.extent, header...), payload...)
	d.extent = append(d.extent, make([]byte, extent.Padded(len(payload))-len(payload))...)
}

func (d *salvageDrive) addText(write storage.WriteID, text string) {
	d.add(write, 0, int64(len(text)), []byte(text))
}

func (d *salvageDrive) addList(parts ...storage.ListedPart) {
	list := (&storage.PartList{Upload: 1, Parts: parts}).Encode()
	d.addText(storage.WriteInfo{Kind: storage.WritePartList, Size: int64(len(list)), TimeMS: 100}.ID(0), string(list))
}

func TestSalvagedFilesClaimOnlyWhatTheDrivesProve(t *testing.T) {
	part := func(number int) storage.ListedPart {
		return storage.ListedPart{Write: storage.WriteInfo{Kind: storage.WritePart, Size: 3, Upload: 1, Part: number}.ID(0), Size: 3}
	}
	object := func(size, ms int64) storage.WriteID {
		return storage.WriteInfo{Kind: storage.WriteObject, Size: size, TimeMS: ms}.ID(0)
	}
	old := func(n uint64) (id storage.WriteID) { // as before 0.7.0
		binary.BigEndian.PutUint64(id[:], n)
		return id
	}
	stripe := make([]byte, storage.StripeBytes)
	for name, c := range map[string]struct {
		fill  func(d *salvageDrive)
		files string // ordered by name; T is a time and a hash
		last  string // the contents of the whole object whose name sorts last
		code  int
	}{
		"completed": {func(d *salvageDrive) {
			d.addText(part(5).Write, "two")
			d.addText(part(2).Write, "one")
			d.addText(part(3).Write, "out")
			d.addList(part(2), part(5))
		}, "1-key@T", "onetwo", ExitOK},
		"lost part": {func(d *salvageDrive) {
			d.addText(part(1).Write, "one")
			d.addList(part(1), part(2))
		}, "1-key@T@incomplete", "", ExitProblems},
		"open upload after a version": {func(d *salvageDrive) {
			d.addText(object(3, 0), "put")
			d.addText(part(1).Write, "one")
		}, "1-key@T 1-key@T@part1", "put", ExitProblems},
		"older version with newer chunks": {func(d *salvageDrive) {
			d.addText(object(3, 20), "new")
			d.addText(object(3, 10), "old")
		}, "1-key@T 1-key@T", "new", ExitOK},
		"lost last chunk": {func(d *salvageDrive) {
			d.add(object(storage.StripeBytes+1, 0), 0, storage.StripeBytes, stripe)
		}, "1-key@T@incomplete", "", ExitProblems},
		"chunk that ended early": {func(d *salvageDrive) {
			d.add(object(storage.StripeBytes+3, 0), 0, storage.StripeBytes+3, stripe)
			d.add(object(storage.StripeBytes+3, 0), storage.StripeBytes, 3, []byte("end"))
		}, "1-key@T", string(stripe) + "end", ExitOK},
		"old small object": {func(d *salvageDrive) { d.addText(old(1), "put") }, "1-key@T", "put", ExitOK},
		"old parts": {func(d *salvageDrive) {
			d.add(old(1), 0, storage.PartBytesMin, stripe)
			d.addText(old(2), "two")
		}, "1-key@T@unproven 1-key@T@unproven@incomplete", "", ExitProblems},
		"old compressed part and a small one": {func(d *salvageDrive) {
			d.addText(old(1), "frames and a table\xb1\xea\x92\x8f")
			d.addText(old(2), "two")
		}, "1-key@T@unproven 1-key@T@unproven", "", ExitProblems},
		"old last part of a new upload": {func(d *salvageDrive) {
			d.addText(old(2), "two")
			d.addText(part(1).Write, "one")
		}, "1-key@T@part1 1-key@T@unproven", "", ExitProblems},
		"old ID that says too little": {func(d *salvageDrive) {
			d.add(object(1, 0), 0, storage.StripeBytes, stripe)
		}, "1-key@T", string(stripe), ExitOK},
		"old ID that says too much": {func(d *salvageDrive) { d.addText(object(1<<20, 0), "put") }, "1-key@T", "put", ExitOK},
		"only a last chunk": {func(d *salvageDrive) {
			d.add(object(storage.StripeBytes+3, 0), storage.StripeBytes, 3, []byte("end"))
		}, "1-key@T@incomplete", "", ExitProblems},
		"newest version without its header": {func(d *salvageDrive) {
			d.addText(object(3, 10), "old")
			at := len(d.extent)
			d.addText(object(3, 20), "new")
			clear(d.extent[at : at+64])
		}, "1-key@T", "old", ExitProblems},
		"hole": {func(d *salvageDrive) {
			d.extent = append(d.extent, make([]byte, 8192)...)
			d.addText(object(3, 10), "put")
		}, "1-key@T", "put", ExitOK},
		"newest version cut off": {func(d *salvageDrive) {
			d.addText(object(3, 10), "put")
			d.add(object(storage.StripeBytes, 20), 0, storage.StripeBytes, bytes.Repeat([]byte{1}, storage.StripeBytes))
			d.extent = d.extent[:len(d.extent)-5000]
		}, "1-key@T", "put", ExitProblems},
		"old parts with a list": {func(d *salvageDrive) {
			d.addText(old(2), "two")
			d.addText(old(1), "one")
			d.addList(storage.ListedPart{Write: old(1), Size: 3}, storage.ListedPart{Write: old(2), Size: 3})
		}, "1-key@T", "onetwo", ExitOK},
		"old pieces": {func(d *salvageDrive) {
			d.addText(old(1), "one")
			d.addText(old(1), "one")
		}, "1-key@T@piece1 1-key@T@piece2", "", ExitProblems},
	} {
		t.Run(name, func(t *testing.T) {
			var d salvageDrive
			c.fill(&d)
			drive, to := t.TempDir(), t.TempDir()
			testkit.Must(t, os.Mkdir(filepath.Join(drive, "extents"), 0o700))
			testkit.Must(t, os.WriteFile(filepath.Join(drive, "extents", extent.Name(1)), d.extent, 0o600))
			var out strings.Builder
			args := []string{"salvage", "get", "--data-dir", t.TempDir(), "--output", to, drive}
			code := Run(t.Context(), args, Deps{Stdout: &out, Stderr: &out, Now: time.Now})
			if got := salvagedNames(t, to); code != c.code || got != c.files {
				t.Errorf("got the exit code %d and the files %q, want %d and %q\n%s", code, got, c.code, c.files, &out)
			}
			index, err := os.ReadFile(filepath.Join(to, "salvaged.jsonl"))
			if testkit.Must(t, err); regexp.MustCompile(`"lacks"|"fragment"`).Match(index) != (c.code == ExitProblems) {
				t.Errorf("salvaged.jsonl does not explain the exit code %d:\n%s", c.code, index)
			}
			if got := lastWholeFile(t, to); got != c.last {
				t.Errorf("the last whole file has %d other bytes, want %d", len(got), len(c.last))
			}
		})
	}
}

func salvagedNames(t *testing.T, dir string) string {
	names, err := filepath.Glob(filepath.Join(dir, "1-*"))
	testkit.Must(t, err)
	for i, name := range names {
		names[i] = regexp.MustCompile(`@\d{8}T\d{6}\.\d{3}-[0-9a-f]{8}`).ReplaceAllString(filepath.Base(name), "@T")
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func lastWholeFile(t *testing.T, dir string) string {
	names, err := filepath.Glob(filepath.Join(dir, "1-key@*"))
	testkit.Must(t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return strings.Count(filepath.Base(name), "@") > 1 })
	if len(names) == 0 {
		return ""
	}
	data, err := os.ReadFile(slices.Max(names))
	testkit.Must(t, err)
	return string(data)
}
