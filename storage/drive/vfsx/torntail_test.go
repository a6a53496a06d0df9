package vfsx_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// appendZeros does what a power cut does if the file system has stored the size of a write, but not its data.
func appendZeros(t *testing.T, m *memfs.Mem, name string, n int) {
	t.Helper()
	writeFile(t, m, name, append(readFile(t, m, name), make([]byte, n)...))
}

func TestDataThatIsEncryptedAsZerosSurvivesATornTail(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755))
	e := encryptedOver(t, m, true, seal.Key{1})
	for zeros := 1; zeros <= 2*vfsx.CipherBlock; zeros++ {
		f, err := e.Create("/d/state/log", "")
		do(t, err)
		want := make([]byte, vfsx.CipherBlock+zeros)
		f.(*vfsx.EncryptedFile).XORKeyStream(vfsx.CipherBlock, want[vfsx.CipherBlock:])
		_, err = f.Write(want)
		do(t, err, f.Sync(), f.Close())
		appendZeros(t, m, "/d/state/log", 300)
		if got := readFile(t, e, "/d/state/log")[:len(want)]; !bytes.Equal(got, want) {
			t.Fatalf("the last %d synced bytes are zeros on the drive: read %x, want %x", zeros, got, want)
		}
	}
}

// The lengths lie around those of the headers of Pebble's records, and beyond one of its blocks.
func TestEncryptedPebbleOpensWithTornLogsAndManifests(t *testing.T) {
	for _, zeros := range []int{1, 7, 8, 11, 16, 18, 19, 300, 70_000} {
		open := func(m *memfs.Mem) *pebble.DB {
			db, err := pebble.Open("/d/state", &pebble.Options{FS: encryptedOver(t, m, true, seal.Key{1}), FormatMajorVersion: pebble.FormatWALSyncChunks, DisableAutomaticCompactions: true})
			if err != nil {
				t.Fatalf("with %d zeros: %v", zeros, err)
			}
			return db
		}
		m := memfs.New()
		do(t, vfsx.MakeDir(m, "/d/state"))
		db := open(m)
		do(t, db.Set([]byte("in a table"), nil, pebble.Sync), db.Flush(), db.Set([]byte("in the log"), nil, pebble.Sync))
		names, err := m.List("/d/state")
		do(t, err)
		torn := map[string][]byte{}
		for _, name := range names {
			if strings.HasSuffix(name, ".log") || strings.HasPrefix(name, "MANIFEST") {
				torn["/d/state/"+name] = readFile(t, m, "/d/state/"+name) // before Close marks the end
			}
		}
		do(t, db.Close())
		for name, synced := range torn {
			writeFile(t, m, name, synced)
			appendZeros(t, m, name, zeros)
		}
		db = open(m)
		for _, key := range []string{"in a table", "in the log"} {
			_, closer, err := db.Get([]byte(key))
			if err != nil {
				t.Fatalf("with %d zeros, the synced key %q is lost: %v", zeros, key, err)
			}
			do(t, closer.Close())
		}
		do(t, db.Close())
	}
}
