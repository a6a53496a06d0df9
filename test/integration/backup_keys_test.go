//go:build integration

package integration

import (
	"bytes"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func TestEncryptedBackupIsRestoredWithTheKeysOfTheDrives(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const key = "name-of-a-patient"
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.put(key, []byte("text"))
		time.Sleep(time.Minute) // for the shares
		for _, g := range w.backup("/backup", false).Groups {
			for _, piece := range g.Pieces {
				data, err := folder(w.fs, "/backup").Get(t.Context(), piece.Name, piece.Bytes)
				if err != nil || bytes.Contains(data, []byte(key)) {
					t.Errorf("%s: got the name of an object or %v", piece.Name, err)
				}
			}
		}
		w.close()
		w.lose(w.fs)
		testkit.Must(t, w.fs.Remove("/data/identities.key"))
		testkit.Must(t, w.fs.RemoveAll("/data/metadata.key"))
		testkit.Must(t, w.restore(w.fs, "/backup", false))
		w.open()
		defer w.close()
		w.want(key, []byte("text"))
	})
}
