package mirrored_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"cairn/storage/base/errs"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

const path = "/file.json"

type content struct {
	ID     string `json:"id"`
	Starts int    `json:"starts"`
}

func written(t *testing.T, starts int) *memfs.Mem {
	m := memfs.New()
	testkit.Must(t, mirrored.Write(m, path, content{"0123", starts}))
	return m
}

func read(t *testing.T, m *memfs.Mem) (c content) {
	t.Helper()
	b, err := mirrored.Read(m, path)
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal(b, &c))
	return c
}

func TestNoFlippedBitChangesTheContent(t *testing.T) {
	b, err := mirrored.Read(written(t, 1), path)
	testkit.Must(t, err)
	for bit := range 8 * len(b) {
		m := written(t, 1)
		for _, name := range []string{path, path + mirrored.Suffix} { // the second needs the repair of the first
			testkit.Must(t, m.XorByte(name, int64(bit/8), 1<<(bit%8)))
			if got, want := read(t, m), (content{"0123", 1}); got != want {
				t.Fatalf("with bit %d of %s flipped, got %v, want %v", bit, name, got, want)
			}
			_, err := mirrored.Repair(m, path)
			testkit.Must(t, err)
		}
	}
}

func TestFileOfAnEarlierReleaseWinsOverItsMirror(t *testing.T) {
	m := written(t, 1)
	testkit.Must(t, vfsx.ReplaceFile(m, path, []byte(`{"id": "0123", "starts": 2}`)))
	if damaged, err := mirrored.Repair(m, path); damaged || err != nil {
		t.Errorf("Repair returns %v and %v, want no damage", damaged, err)
	}
	testkit.Must(t, m.XorByte(path, 0, 1))
	if got := read(t, m); got.Starts != 2 {
		t.Errorf("got %v, want the content that the earlier release has written", got)
	}
}

func TestRemovedFileStaysMissing(t *testing.T) {
	m := written(t, 1)
	testkit.Must(t, m.Remove(path))
	if _, err := mirrored.Read(m, path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}

func TestCrashLeavesTheOldOrTheNewContent(t *testing.T) {
	m := written(t, 1)
	var crashed []*memfs.Mem
	m.SetHook(func(memfs.Op, string) error {
		crashed = append(crashed, m.CrashClone(uint64(len(crashed))))
		return nil
	})
	testkit.Must(t, mirrored.Write(m, path, content{"0123", 2}))
	for step, c := range crashed {
		got := read(t, c)
		if damaged, err := mirrored.Repair(c, path); damaged || err != nil || read(t, c) != got || got.Starts < 1 {
			t.Errorf("after step %d, got %v, and Repair returns %v and %v, want an intact file that stays", step, got, damaged, err)
		}
	}
}

func TestMirrorWithoutSpaceStopsNoWriteAndIsNeverOutdated(t *testing.T) {
	m := written(t, 1)
	m.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: mirrored.Suffix, Err: syscall.ENOSPC})
	testkit.Must(t, mirrored.Write(m, path, content{"0123", 2}))
	if _, err := mirrored.Repair(m, path); !vfsx.IsNoSpace(err) {
		t.Errorf("Repair returns %v, want the lack of space", err)
	}
	testkit.Must(t, m.XorByte(path, 0, 1))
	if b, err := mirrored.Read(m, path); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %q and %v, want Corrupt", b, err)
	}
}
