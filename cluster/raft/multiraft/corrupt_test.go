package multiraft

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// TestEveryCorruptStoreIsKept: any of them may have the only copy of something.
func TestEveryCorruptStoreIsKept(t *testing.T) {
	fs, now := memfs.New(), time.Now()
	ds := &driveStore{h: &Host{cfg: Config{Now: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)}}, d: Drive{FS: fs, Dir: "/drive"}}
	for _, content := range []string{"first", "second", "third"} {
		if err := vfsx.MakeDir(fs, "/drive/state"); err != nil {
			t.Fatal(err)
		}
		if err := vfsx.ReplaceFile(fs, "/drive/state/rows", []byte(content)); err != nil {
			t.Fatal(err)
		}
		opened := 0
		err := ds.openOrReplace("state", func(string) error {
			if opened++; opened == 1 {
				return errs.Wrap(errs.Corrupt, "open", "", errors.New("damaged"))
			}
			return nil
		})
		if err != nil || opened != 2 {
			t.Fatal(opened, err)
		}
	}
	entry := aside.Name(aside.Corrupt, now)
	for name, want := range map[string]string{entry + "/state": "first", entry + "/state~": "second", entry + "/state~~": "third"} {
		if got, _, err := vfsx.ReadSeen(fs, "/drive/"+name+"/rows", 99); string(got) != want || err != nil {
			t.Errorf("%s holds %q, want %q: %v", name, got, want, err)
		}
	}
}
