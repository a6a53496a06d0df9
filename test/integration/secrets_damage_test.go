//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// eachDamage runs a test for each file and each kind of damage, on a running store.
func eachDamage(t *testing.T, paths []string, test func(d *disks, c *core.Core, path string, damage func())) {
	tier.Integration(t)
	for _, path := range paths {
		for _, kind := range []string{"flipped", "cut"} {
			t.Run(kind+path, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					d := newDisks(t, 3, true)
					c := d.open()
					testkit.Must(t, vfsx.ReplacePrivateFile(d.fs, dataDir+"/credentials.json", []byte(`{"format": 1}`)))
					d.fill(c)
					d.problems(c) // its record is the first encrypted file in the data directory
					test(d, c, path, func() {
						if kind == "cut" {
							testkit.Must(t, vfsx.ReplacePrivateFile(d.fs, path, d.read(path)[:5]))
						} else {
							testkit.Must(t, d.fs.XorByte(path, 0, 1))
						}
					})
				})
			})
		}
	}
}

// problems returns the findings of a verification, or "".
func (d *disks) problems(c *core.Core) (text string) {
	d.Helper()
	r, err := c.Verify(d.Context(), false, nil)
	testkit.Must(d.T, err)
	for _, p := range r.Problems {
		text += fmt.Sprintln(p.Detail)
	}
	return text
}

func TestVerifyReportsDamagedKeyFileUntilItCanRepairIt(t *testing.T) {
	paths := []string{dataDir + "/identities.key", dataDir + "/metadata.key"}
	eachDamage(t, paths, func(d *disks, c *core.Core, path string, damage func()) {
		want := d.read(path)
		damage()
		free := d.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: path + ".", Err: syscall.ENOSPC})
		if got := d.problems(c); !strings.Contains(got, path+" ") || len(c.Status(d.Context()).Redundancy.Faults) == 0 {
			d.Errorf("verify finds %q, want the file there and in status", got)
		}
		cure := d.fs.Inject(memfs.Fault{Ops: memfs.OpOpen, Path: path, Err: syscall.EMFILE})
		if got := d.problems(c); !strings.Contains(got, path+" ") {
			d.Errorf("verify finds %q while it cannot open the file, want the file", got)
		}
		cure()
		free()
		if got := d.problems(c); got != "" || !bytes.Equal(d.read(path), want) {
			d.Errorf("after the advised step, verify finds %q, want nothing and the intact file", got)
		}
		closed(d.T, c)
		c = d.open()
		defer closed(d.T, c)
		d.check(c)
		if got := d.problems(c); got != "" {
			d.Errorf("after a restart, verify finds %q, want nothing", got)
		}
	})
}

func TestScrubReportsSecretFileThatItCannotRepairAndDrivesKeepTheirCopy(t *testing.T) {
	paths := []string{dataDir + "/identities.key", dataDir + "/metadata.key", dataDir + "/credentials.json"}
	eachDamage(t, paths, func(d *disks, c *core.Core, path string, damage func()) {
		want := d.read(path)
		damage()
		free := d.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: path + ".", Err: syscall.ENOSPC})
		time.Sleep(25 * time.Minute)
		if got := fmt.Sprint(c.Status(d.Context()).Redundancy.Faults); !strings.Contains(got, path) {
			d.Errorf("status has %s, want the file", got)
		}
		closed(d.T, c)
		free()
		c = d.open()
		defer closed(d.T, c)
		d.check(c)
		if !bytes.Equal(d.read(path), want) {
			d.Error("want the intact file back from the drives, got another one")
		}
	})
}

func TestVerifyRepairsDamagedCopyOfKeys(t *testing.T) {
	eachDamage(t, []string{"/mnt/disk1/keys.share", "/mnt/disk1/" + kms.RecoveryFileName}, func(d *disks, c *core.Core, path string, damage func()) {
		defer closed(d.T, c)
		want := d.read(path)
		damage()
		got := d.problems(c)
		if got != "" || !bytes.Equal(d.read(path), want) {
			d.Errorf("verify finds %q, and the file is %q, want no problem and %q", got, d.read(path), want)
		}
	})
}

func TestServerRewritesDamagedKeysOfMetadataFiles(t *testing.T) {
	eachDamage(t, []string{dataDir + "/metadata.keys", "/mnt/disk1/metadata.keys"}, func(d *disks, c *core.Core, _ string, damage func()) {
		damage()
		time.Sleep(25 * time.Minute)
		closed(d.T, c)
		c = d.open()
		defer closed(d.T, c)
		if got := d.problems(c); got != "" {
			d.Errorf("after a restart, verify finds %q, want nothing", got)
		}
	})
}

func TestVerifyReportsKeysThatItCannotRewriteAndContinues(t *testing.T) {
	paths := []string{"/mnt/disk1/keys.share", "/mnt/disk1/" + kms.RecoveryFileName, dataDir + "/metadata.keys"}
	eachDamage(t, paths, func(d *disks, c *core.Core, path string, damage func()) {
		defer closed(d.T, c)
		damage()
		cure := d.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: path, Err: syscall.ENOSPC})
		r, err := c.Verify(d.Context(), false, nil)
		if err != nil || !strings.Contains(fmt.Sprint(r.Problems), path) || !slices.Contains(r.Counts, status.Count{What: "objects", N: 2}) {
			d.Errorf("verify finds %v in %v (%v), want the file and both objects", r.Problems, r.Counts, err)
		}
		cure()
		time.Sleep(12 * time.Minute)
		if got := c.Status(d.Context()).Redundancy.Faults; len(got) > 0 {
			d.Errorf("status has %v, want the finding to end with its cause", got)
		}
	})
}

func TestVerifyReplacesTheShareOfAnotherDrive(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 2, true)
		c := d.open()
		d.fill(c)
		testkit.Must(t, vfsx.ReplacePrivateFile(d.fs, d.drive(1)+"/keys.share", d.read(d.drive(0)+"/keys.share")))
		got := d.problems(c)
		closed(t, c)
		d.remove(dataDir)
		c = d.open()
		defer closed(t, c)
		if got += d.problems(c); got != "" {
			t.Errorf("verify finds %q, want nothing before and after the loss of the data directory", got)
		}
	})
}

func TestRunningServerAcceptsANewSealKeyOnlyWithTheOldOne(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d, old, next := newDisks(t, 1, true), strings.Repeat("24", 32), strings.Repeat("42", 32)
		d.sealKeyFile = filepath.Join(t.TempDir(), "seal.key")
		write := func(text string) { testkit.Must(t, os.WriteFile(d.sealKeyFile, []byte(text), 0o600)) }
		write(old)
		c := d.open()
		d.fill(c)
		write("3" + old[1:])
		time.Sleep(3 * time.Minute)
		if got := d.problems(c); !strings.Contains(got, "no longer contains the key in use") {
			t.Errorf("verify finds %q, want the damaged seal key", got)
		}
		closed(t, c)
		write(old)
		c = d.open()
		write(next + "\n" + old)
		testkit.Must(t, c.Keys.RotateSeal(t.Context()))
		write(next)
		if got := d.problems(c); got != "" {
			t.Errorf("after the rotation, verify finds %q, want nothing", got)
		}
		closed(t, c)
		c = d.open()
		defer closed(t, c)
		d.check(c)
	})
}

func TestStartRepairsDamagedKeyFile(t *testing.T) {
	paths := []string{dataDir + "/identities.key", dataDir + "/metadata.key", dataDir + "/metadata.keys"}
	eachDamage(t, paths, func(d *disks, c *core.Core, _ string, damage func()) {
		closed(d.T, c)
		damage()
		c = d.open()
		defer closed(d.T, c)
		time.Sleep(time.Minute)
		d.check(c)
		if got := d.problems(c); got != "" {
			d.Errorf("verify finds %q, want nothing", got)
		}
	})
}
