package backup

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"cairn/storage/codec/seal"
	"cairn/test/testkit/memfs"
)

// oneRow is a store with one row in each group. during is called before the last group.
type oneRow struct {
	store  string
	during func() error
}

func (oneRow) BackupKey(context.Context) (Key, error) { return NewKey([]seal.Key{{1}}), nil }

func (s oneRow) Rows(_ context.Context, from *Pos, w io.Writer) (Answer, error) {
	if from == nil && s.during != nil {
		if err := s.during(); err != nil {
			return Answer{}, err
		}
	}
	n, err := io.WriteString(w, "\x01k\x01v")
	return Answer{Store: s.store, Rows: 1, Bytes: int64(n)}, err
}

// fails is a Folder in which writing the manifest fails with an unknown result.
type fails struct {
	Folder
	written bool
}

func (f fails) Put(ctx context.Context, name string, data []byte) error {
	if name != ManifestName || f.written {
		if err := f.Folder.Put(ctx, name, data); err != nil {
			return err
		}
	}
	if name == ManifestName {
		return errors.New("no answer")
	}
	return nil
}

// TestReplace writes several backups to the same directory, as a nightly job does. Whatever happens to the newest one,
// there is always a complete backup.
func TestReplace(t *testing.T) {
	to, now := Folder{FS: memfs.New(), Path: "/backup"}, time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	write := func(s oneRow, to Location) (*Manifest, error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		now = now.Add(24 * time.Hour)
		return Write(ctx, s, to, Options{Now: func() time.Time { return now }})
	}
	complete := func(when string, files int) *Backup {
		t.Helper()
		b, err := Open(t.Context(), to)
		if err == nil {
			err = b.Verify(t.Context(), nil)
		}
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if names, err := to.List(t.Context()); err != nil || len(names) != files {
			t.Errorf("%s: %q, %v", when, names, err)
		}
		return b
	}
	for range 3 {
		m, err := write(oneRow{store: "a", during: func() error {
			if _, err := Open(t.Context(), to); err == nil {
				complete("while the next one is written", 3+2) // its first piece and the file that detects the store's own buckets
			}
			return nil
		}}, to)
		if err != nil {
			t.Fatal(err)
		}
		if b := complete("after a backup", 3); !b.Began.Equal(m.Began) {
			t.Errorf("the backup of %v is there, not that of %v", b.Began, m.Began)
		}
	}
	last := complete("before", 3)
	for _, c := range []struct {
		name  string
		from  oneRow
		to    Location
		says  string
		files int
		newer bool
	}{
		{"another store", oneRow{store: "b"}, to, "another store", 3, false},
		{"two at the same time", oneRow{store: "a", during: func() error {
			_, err := Write(t.Context(), oneRow{store: "a"}, to, Options{Now: func() time.Time { return now.Add(time.Second) }})
			return err
		}}, to, "at the same time", 3, true},
		{"another one, whose clock is ahead, takes it for interrupted", oneRow{store: "a", during: func() error {
			_, err := findOlderBackups(t.Context(), to, now.Add(2*abandonedAfter))
			return err
		}}, to, "run one at a time", 3, false},
		{"no answer, not written", oneRow{store: "a"}, fails{to, false}, "no answer", 5, false},
		{"after that", oneRow{store: "a"}, to, "", 3, true},
		{"no answer, but written", oneRow{store: "a"}, fails{to, true}, "no answer", 5, true},
		{"after that", oneRow{store: "a"}, to, "", 3, true},
	} {
		_, err := write(c.from, c.to)
		if c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v", c.name, err)
		}
		b := complete(c.name, c.files)
		if b.Began.After(last.Began) != c.newer {
			t.Errorf("%s: the backup of %v is there, after that of %v", c.name, b.Began, last.Began)
		}
		last = b
	}

	if err := to.Put(t.Context(), "notes.txt", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := write(oneRow{store: "a"}, to); err == nil || !strings.Contains(err.Error(), "notes.txt") {
		t.Errorf("a directory with other files: %v", err)
	}
	complete("with another file", 4)
}

// TestHold reads a backup whose files can no longer be opened.
func TestHold(t *testing.T) {
	to := Folder{FS: memfs.New(), Path: "/backup"}
	if _, err := Write(t.Context(), oneRow{store: "a"}, to, Options{Now: time.Now}); err != nil {
		t.Fatal(err)
	}
	b, err := Open(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	release, err := b.Hold()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := to.FS.Rename("/backup", "/away"); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a restore reads some groups twice
		if err := b.Verify(t.Context(), nil); err != nil {
			t.Error(err)
		}
	}
}
