//go:build integration

package integration

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const dataDir = "/system/data"

// disks is a single-node store whose drives are apart from its data directory.
type disks struct {
	*testing.T
	fs      *memfs.Mem
	n       int
	encrypt bool // the metadata, too

	sealKeyFile string
}

func newDisks(t *testing.T, n int, encrypt bool) *disks {
	d := &disks{T: t, fs: memfs.New(), n: n, encrypt: encrypt}
	for i := range n {
		if err := vfsx.MakeDir(d.fs, d.drive(i)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func (d *disks) drive(i int) string { return fmt.Sprintf("/mnt/disk%d", i) }

func (d *disks) try() (*core.Core, error) {
	tune := harness.EncryptMetadata(d.encrypt)
	return harness.Open(d.Context(), harness.Options{FS: d.fs, Dir: dataDir, Workers: true, Tune: tune, Config: func(cfg *config.Config) {
		cfg.SealKeyFile = d.sealKeyFile
		for i := range d.n {
			cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: d.drive(i), Zone: "a"})
		}
	}})
}

func (d *disks) open() *core.Core {
	d.Helper()
	c, err := d.try()
	if err != nil {
		d.Fatal(err)
	}
	return c
}

// fill writes encrypted objects and gives the drives time to save the keys. The manual promises that within seconds.
func (d *disks) fill(c *core.Core) {
	d.Helper()
	makePlainBucket(d, c, "bucket")
	for i, mode := range []metapb.Encryption_Mode{metapb.Encryption_SSE_S3, metapb.Encryption_SSE_KMS} {
		in := &objects.PutInput{Bucket: "bucket", Key: "k", Body: harness.NewBody(bytes.Repeat([]byte{byte(i)}, 50_000)), Encryption: &objects.EncryptionInput{Mode: mode}}
		in.Key += in.Key[:i]
		if _, err := c.Objects.PutObject(d.Context(), harness.Account, in); err != nil {
			d.Fatal(err)
		}
	}
	time.Sleep(time.Minute)
}

func (d *disks) check(c *core.Core) {
	d.Helper()
	b := harness.Bucket{Core: c, Name: "bucket"}
	for i, key := range []string{"k", "kk"} {
		if got, err := b.Get(d.Context(), key); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, 50_000)) {
			d.Errorf("%s: %d bytes, %v", key, len(got), err)
		}
	}
}

func (d *disks) remove(path string) {
	d.Helper()
	if err := errors.Join(d.fs.RemoveAll(path), vfsx.SyncDir(d.fs, filepath.Dir(path))); err != nil {
		d.Fatal(err)
	}
}

func (d *disks) read(path string) []byte {
	d.Helper()
	f, err := d.fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		d.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		d.Fatal(err)
	}
	return b
}

// TestDataDirectoryIsLost loses the disk with the data directory, and from three drives on one of them as well. What is
// left opens the store.
func TestDataDirectoryIsLost(t *testing.T) {
	tier.Integration(t)
	for _, n := range []int{1, 2, 3, 5} {
		for _, encrypt := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d drives, encrypted metadata %t", n, encrypt), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					d := newDisks(t, n, encrypt)
					c := d.open()
					if err := vfsx.ReplacePrivateFile(d.fs, dataDir+"/credentials.json", []byte(`"root keys"`)); err != nil {
						t.Fatal(err)
					}
					d.fill(c)
					d.check(c)
					closed(t, c)
					d.remove(dataDir)
					if n > 2 {
						d.remove(d.drive(0))
						if err := vfsx.MakeDir(d.fs, d.drive(0)); err != nil {
							t.Fatal(err)
						}
					}
					c = d.open()
					d.check(c)
					if got := d.read(dataDir + "/credentials.json"); string(got) != `"root keys"` {
						t.Errorf("credentials.json: %q", got)
					}
					time.Sleep(time.Minute)
					closed(t, c)
					c = d.open() // as the new data directory has it
					d.check(c)
					closed(t, c)
				})
			})
		}
	}
}

// TestPackageIsInstalledAgain loses the system disk. The package that is installed then starts an empty store before
// the drives are configured. It hides neither their data nor their root credentials, unless a client has used it.
func TestPackageIsInstalledAgain(t *testing.T) {
	tier.Integration(t)
	for _, used := range []bool{false, true} {
		t.Run(fmt.Sprintf("used %t", used), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDisks(t, 3, false)
				keys := func(text string) {
					t.Helper()
					if err := vfsx.ReplacePrivateFile(d.fs, dataDir+"/credentials.json", []byte(strconv.Quote(text))); err != nil {
						t.Fatal(err)
					}
				}
				c := d.open()
				keys("of the drives")
				d.fill(c)
				closed(t, c)
				d.remove(dataDir)
				c = harness.MustOpen(t, harness.Options{FS: d.fs, Dir: dataDir, Zones: 1, DrivesPerZone: 1, Workers: true})
				keys("of the package")
				if used {
					makePlainBucket(t, c, "new")
				}
				time.Sleep(time.Minute)
				closed(t, c)
				cfg := config.Default()
				cfg.DataDir = dataDir
				for i := range d.n {
					cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: d.drive(i), Zone: "a"})
				}
				if err := core.MakeWayForDrives(t.Context(), &cfg, core.Env{FS: d.fs}); err != nil {
					t.Fatal(err)
				}
				c = d.open()
				defer closed(t, c)
				want := "of the drives"
				if used {
					want = "of the package"
					if _, err := c.Objects.HeadBucket(t.Context(), harness.Account, "new"); err != nil {
						t.Error(err)
					}
				} else {
					d.check(c)
				}
				if got := d.read(dataDir + "/credentials.json"); string(got) != strconv.Quote(want) {
					t.Errorf("credentials.json is that %s", got)
				}
			})
		})
	}
}

// TestRestoredKeysStay loses the system disk and the shares. The package that is installed then starts an empty store,
// and the operator copies the saved keys over its files. They must not be set aside with that store.
func TestRestoredKeysStay(t *testing.T) {
	tier.Integration(t)
	for _, sharesLeft := range []int{0, 1} {
		t.Run(fmt.Sprintf("%d of 3 shares", sharesLeft), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDisks(t, 3, false)
				c := d.open()
				d.fill(c)
				closed(t, c)
				const name = dataDir + "/identities.key"
				saved := d.read(name)
				d.remove(dataDir)
				for i := sharesLeft; i < d.n; i++ {
					d.remove(d.drive(i) + "/keys.share")
				}
				c = harness.MustOpen(t, harness.Options{FS: d.fs, Dir: dataDir, Zones: 1, DrivesPerZone: 1, Workers: true,
					Tune: harness.EncryptMetadata(false)})
				time.Sleep(time.Minute)
				closed(t, c)
				if err := vfsx.ReplacePrivateFile(d.fs, name, saved); err != nil {
					t.Fatal(err)
				}
				c = d.open()
				defer closed(t, c)
				if !bytes.Equal(d.read(name), saved) {
					t.Error("identities.key is no longer the file that the operator has restored")
				}
				d.check(c)
			})
		})
	}
}

// TestOneKeyFileIsLost removes each secret file alone, from a stopped store and from one that runs.
func TestOneKeyFileIsLost(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 3, true)
		c := d.open()
		d.fill(c)
		for _, name := range []string{"identities.key", "metadata.key"} {
			want := d.read(dataDir + "/" + name)
			if len(want) != len(seal.Key{}) {
				t.Fatalf("%s has %d bytes", name, len(want))
			}
			for _, running := range []bool{false, true} {
				if running {
					d.remove(dataDir + "/" + name)
					time.Sleep(time.Minute)
				}
				closed(t, c)
				if !running {
					d.remove(dataDir + "/" + name)
				}
				c = d.open()
				d.check(c)
				if got := d.read(dataDir + "/" + name); !bytes.Equal(got, want) {
					t.Errorf("%s is another key, or none: %x", name, got)
				}
			}
		}
		closed(t, c)
	})
}

// TestOlderStoreGetsShares opens a store whose drives have no shares, as an older release leaves them, and loses its
// data directory soon after.
func TestOlderStoreGetsShares(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 3, true)
		c := d.open()
		d.fill(c)
		closed(t, c)
		for i := range d.n {
			d.remove(d.drive(i) + "/keys.share")
		}
		c = d.open()
		for i := range d.n {
			wait.Until(t, time.Minute, "each drive has a share", func() bool { return d.read(d.drive(i)+"/keys.share") != nil })
		}
		closed(t, c)
		d.remove(dataDir)
		c = d.open()
		d.check(c)
		closed(t, c)
	})
}

// TestNoNewKeyWithoutProof starts a store without its data directory while only a minority of the drives is there: no
// new key may take the place of the old one.
func TestNoNewKeyWithoutProof(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 3, false)
		c := d.open()
		d.fill(c)
		closed(t, c)
		if err := d.fs.Rename(dataDir, "/system/unmounted"); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			if err := d.fs.Rename(d.drive(i)+"/keys.share", d.drive(i)+"/away"); err != nil {
				t.Fatal(err)
			}
		}
		c, err := d.try()
		if err == nil {
			if _, err := (harness.Bucket{Core: c, Name: "bucket"}).Get(t.Context(), "k"); err == nil {
				t.Error("an object can be read without the key")
			}
			if s, err := c.Escrow.Safety(t.Context()); err != nil || !strings.Contains(s.Missing, "2 of the store's 3 drives are needed") {
				t.Errorf("without the key: %+v, %v", s, err)
			}
			time.Sleep(time.Minute)
			closed(t, c)
		}
		if got := d.read(dataDir + "/identities.key"); got != nil {
			t.Error("a new key was generated")
		}
		for i := range 2 {
			if err := d.fs.Rename(d.drive(i)+"/away", d.drive(i)+"/keys.share"); err != nil {
				t.Fatal(err)
			}
		}
		c = d.open()
		d.check(c)
		closed(t, c)
		d.remove(dataDir)
		if err := d.fs.Rename("/system/unmounted", dataDir); err != nil { // now the right directory is mounted
			t.Fatal(err)
		}
		c = d.open()
		d.check(c)
		closed(t, c)
	})
}

// TestStolenDrive searches one drive for keys, and for enough to make them.
func TestStolenDrive(t *testing.T) {
	for _, own := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			d := newDisks(t, 3, true)
			if own {
				k := seal.NewKey()
				t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(k[:]))
			}
			c := d.open()
			d.fill(c)
			closed(t, c)
			var texts [][]byte
			for _, name := range []string{"identities.key", "metadata.key"} {
				if k := d.read(dataDir + "/" + name); k != nil {
					texts = append(texts, k, []byte(base64.StdEncoding.EncodeToString(k)), []byte(hex.EncodeToString(k)))
				}
			}
			if len(texts) == 0 {
				t.Fatal("there are no keys")
			}
			if found := find(t, d.fs, "/mnt", texts...); len(found) > 0 {
				t.Errorf("keys are in %q", found)
			}
			d.remove(dataDir)
			d.remove(d.drive(1))
			d.remove(d.drive(2))
			cfg := config.Default()
			cfg.DataDir, cfg.Drives = dataDir, []config.DriveSpec{{Path: d.drive(0), Zone: "a"}}
			if got, err := escrow.RestoreKeyFiles(d.fs, &cfg, nil); err != nil || len(got.Restored) > 0 || len(got.Lost) == 0 {
				t.Errorf("one drive of three: %+v, %v", got, err)
			}
		})
	}
}

// TestSalvageWithoutDataDirectory reads the keys of objects from the drives alone: a majority of them has what opens
// them.
func TestSalvageWithoutDataDirectory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 3, false)
		c := d.open()
		d.fill(c)
		closed(t, c)
		d.remove(dataDir)
		for n := 1; n <= 3; n++ {
			var dirs []string
			for i := range n {
				dirs = append(dirs, d.drive(i))
			}
			keys, err := escrow.RecoveryKeysOf(d.fs, d.drive(0), func(string) ([]seal.Key, error) { return escrow.SealKeysOfDrives(d.fs, dirs, escrow.StartKeys{}), nil })
			if (err == nil && len(keys) > 0) != (n > 1) {
				t.Errorf("with %d of 3 drives: %d keys, %v", n, len(keys), err)
			}
		}
	})
}
