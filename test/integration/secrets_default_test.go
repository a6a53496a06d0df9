//go:build integration

package integration

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// writesClearText starts a store without a setting, and reports whether the names of new objects can be found.
func writesClearText(t *testing.T, fs *memfs.Mem, what string) bool {
	t.Helper()
	c := openSecretStore(t, fs, true)
	write(t, c, what)
	time.Sleep(2 * time.Minute)
	read(t, c, what)
	testkit.Must(t, c.Close())
	return len(find(t, fs, "/data", []byte(what+"/"+secretName))) > 0
}

func TestNewStoreEncryptsItsMetadataWithoutAFlag(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		for _, start := range []string{"first", "second"} {
			if writesClearText(t, fs, start) {
				t.Errorf("the %s start has written names in clear text", start)
			}
		}
	})
}

// contents returns all files below a directory.
func (d *disks) contents(dir string) map[string][]byte {
	d.Helper()
	all := map[string][]byte{}
	names, err := d.fs.List(dir)
	testkit.Must(d, err)
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, err := d.fs.Stat(path)
		testkit.Must(d, err)
		if info.IsDir() {
			maps.Copy(all, d.contents(path))
		} else {
			all[path] = d.read(path)
		}
	}
	return all
}

func TestLostOrWrongKeyChangesNothingAndSaysHowToBringItBack(t *testing.T) {
	keyFile := func(digit string) string {
		path := filepath.Join(t.TempDir(), "seal.key")
		testkit.Must(t, os.WriteFile(path, []byte(strings.Repeat(digit, 64)), 0o600))
		return path
	}
	right, wrong := keyFile("a"), keyFile("b")
	// Without all but one of the drives, their shares cannot restore the generated keys.
	hideDrives := func(d *disks) { d.n = 1 }
	for _, tc := range []struct {
		name    string
		sealKey string
		lose    func(*disks)
		advice  string
	}{
		{"own key is not configured", right, func(d *disks) { d.sealKeyFile = "" }, "--seal-key-file"},
		{"own key is wrong", right, func(d *disks) { d.sealKeyFile = wrong }, "--seal-key-file"},
		{"own key's file is lost", right, func(d *disks) { d.sealKeyFile = right + ".lost" }, "cairn keys import"},
		{"generated key is lost", "", func(d *disks) {
			hideDrives(d)
			d.remove(dataDir)
		}, "mount all drives"},
		{"generated key is wrong", "", func(d *disks) {
			hideDrives(d)
			d.remove(dataDir)
			testkit.Must(d, vfsx.MakeDir(d.fs, dataDir))
			testkit.Must(d, vfsx.ReplacePrivateFile(d.fs, dataDir+"/metadata.key", []byte("0123456789abcdefghijklmnopqrstuv")))
		}, "move metadata.key out"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDisks(t, 3, true)
				d.sealKeyFile = tc.sealKey
				c := d.open()
				d.fill(c)
				testkit.Must(t, c.Close())
				before := d.contents("/mnt")

				tc.lose(d)
				c, err := d.try()
				if err == nil {
					c.Close()
					t.Fatal("the store has started without its key")
				}
				if !strings.Contains(err.Error(), tc.advice) {
					t.Errorf("got %q, want the advice %q", err, tc.advice)
				}
				if !maps.EqualFunc(before, d.contents("/mnt"), bytes.Equal) {
					t.Error("the start has changed the drives")
				}

				if tc.sealKey == "" {
					testkit.Must(t, d.fs.RemoveAll(dataDir+"/metadata.key"))
				}
				d.n, d.sealKeyFile = 3, tc.sealKey
				c = d.open()
				defer c.Close()
				d.check(c)
			})
		})
	}
}
