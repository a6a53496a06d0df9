package backup

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

const (
	secretName = "patient"
	secretRow  = "\x07" + secretName + "\x01v"
)

// twoRanges is a store whose ranges meet at secretName, and whose backups two keys open.
type twoRanges struct{}

func (twoRanges) BackupKey(context.Context) (Key, error) { return NewKey([]seal.Key{{1}, {2}}), nil }

func (twoRanges) Rows(_ context.Context, from *Pos, w io.Writer) (Answer, error) {
	n, err := io.WriteString(w, secretRow)
	a := Answer{Rows: 1, Bytes: int64(n)}
	if from != nil {
		a.Start = *from
	}
	if from != nil && from.Bucket == 0 {
		a.End = &Pos{Bucket: 1, Key: []byte(secretName)}
	}
	return a, err
}

func writeTwoRanges(t *testing.T, compress bool) (Folder, *Manifest) {
	t.Helper()
	to := Folder{FS: memfs.New(), Path: "/backup"}
	m, err := Write(t.Context(), twoRanges{}, to, Options{Now: time.Now, Compress: compress})
	testkit.Must(t, err)
	return to, m
}

func mustOpen(t *testing.T, from Location) *Backup {
	t.Helper()
	b, err := Open(t.Context(), from)
	testkit.Must(t, err)
	testkit.Must(t, b.Verify(t.Context(), nil))
	return b
}

func firstKey(ctx context.Context, b *Backup) (key string, err error) {
	err = b.Rows(ctx, 0, func(k, _ []byte) error {
		key = string(k)
		return nil
	})
	return key, err
}

func putManifest(t *testing.T, to Location, m *Manifest) {
	t.Helper()
	text, err := m.encode()
	testkit.Must(t, err)
	testkit.Must(t, to.Put(t.Context(), ManifestName, text))
}

func TestBackupRevealsNoNameWithoutAKeyOfTheStore(t *testing.T) {
	for _, compress := range []bool{false, true} {
		to, _ := writeTwoRanges(t, compress)
		names, err := to.List(t.Context())
		testkit.Must(t, err)
		for _, name := range names {
			data, err := to.Get(t.Context(), name, 1<<20)
			testkit.Must(t, err)
			if bytes.Contains(data, []byte(secretName)) || bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString([]byte(secretName)))) {
				t.Errorf("%s contains the name of an object", name)
			}
		}
		b := mustOpen(t, to)
		if err := b.Unlock([]seal.Key{{3}}); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("a wrong key: got %v, want InvalidArgument", err)
		}
		if key, err := firstKey(t.Context(), b); err == nil {
			t.Errorf("got the row %q without a key", key)
		}
		testkit.Must(t, b.Unlock([]seal.Key{{3}, {2}}))
		if key, err := firstKey(t.Context(), b); key != secretName || err != nil {
			t.Errorf("got the row %q and %v, want %q", key, err, secretName)
		}
	}
}

func TestForgedManifestIsRejectedBeforeAnyRowIsRead(t *testing.T) {
	to, m := writeTwoRanges(t, false)
	m.Groups[0].Pieces, m.Groups[1].Pieces = m.Groups[1].Pieces, m.Groups[0].Pieces
	putManifest(t, to, m)
	if err := mustOpen(t, to).Unlock([]seal.Key{{1}}); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
	}
}

func TestBackupOfAnEarlierReleaseNeedsNoKey(t *testing.T) {
	to := Folder{FS: memfs.New(), Path: "/backup"}
	piece := Piece{Name: "old" + rowsSuffix, Bytes: int64(len(secretRow)), Sum: sum([]byte(secretRow))}
	testkit.Must(t, to.Put(t.Context(), piece.Name, []byte(secretRow)))
	group := Group{Rows: 1, Pieces: []Piece{piece}}
	putManifest(t, to, &Manifest{Format: 1, Groups: []Group{group, group}})
	b := mustOpen(t, to)
	testkit.Must(t, b.Unlock(nil))
	if key, err := firstKey(t.Context(), b); key != secretName || err != nil {
		t.Errorf("got the row %q and %v, want %q", key, err, secretName)
	}
}
