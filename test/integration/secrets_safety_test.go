//go:build integration

package integration

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/monitoring/doctor"
	"cairn/server/status"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestKeysSafety checks that a store reports a missing seal key, and nothing before it has keys.
func TestKeysSafety(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		own, other := seal.NewKey(), seal.NewKey()
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(own[:]))
		fs := memfs.New()
		c := openSecretStore(t, fs, false)
		if s, err := c.Escrow.Safety(t.Context()); err != nil || s != nil {
			t.Errorf("before the first key: %+v, %v", s, err)
		}
		if _, err := c.Keys.Create(t.Context(), kms.Spec{}); err != nil {
			t.Fatal(err)
		}
		if s, err := c.Escrow.Safety(t.Context()); err != nil || s == nil || s.Missing != "" {
			t.Errorf("with its seal key: %+v, %v", s, err)
		}
		safe := func(what string, want bool) {
			t.Helper()
			time.Sleep(time.Minute) // the state must last
			wait.Met(5*time.Minute, func() bool { s, err := c.Escrow.Safety(t.Context()); return err != nil || (len(s.Risks) == 0) == want })
			if s, err := c.Escrow.Safety(t.Context()); err != nil || (len(s.Risks) == 0) != want || s.Exposed != "" {
				t.Errorf("%s: %+v, %v", what, s, err)
			}
		}
		safe("nobody saved the keys", false)
		if _, err := c.Escrow.Export(t.Context()); err != nil {
			t.Fatal(err)
		}
		safe("after an export", true)
		if _, err := c.Keys.Create(t.Context(), kms.Spec{}); err != nil {
			t.Fatal(err)
		}
		safe("with a newer master key, which the exported seal key opens", true)
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(other[:])+","+hex.EncodeToString(own[:]))
		safe("with a newer seal key", false)
		closed(t, c)
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(other[:]))
		c = openSecretStore(t, fs, false)
		if s, err := c.Escrow.Safety(t.Context()); err != nil || s.Missing == "" {
			t.Errorf("with another seal key: %+v, %v", s, err)
		}
		closed(t, c)
	})
}

// TestOneDriveHasTheKey checks that a store says so if a single drive is enough to read everything, and that nothing is
// at risk without an export.
func TestOneDriveHasTheKey(t *testing.T) {
	tier.Integration(t)
	for _, drives := range []int{1, 2, 3} {
		bubble.Test(t, func(t *testing.T) {
			d := newDisks(t, drives, false)
			c := d.open()
			d.fill(c)
			if s, err := c.Escrow.Safety(t.Context()); err != nil || (s.Exposed != "") != (drives <= 2) || len(s.Risks) > 0 {
				t.Errorf("%d drives: %+v, %v", drives, s, err)
			}
			closed(t, c)
		})
	}
}

// separateDisks has each drive but the first one on a disk of its own. The first one shares that of the data directory.
type separateDisks struct{ *memfs.Mem }

// StatID implements vfsx.FS.
func (d separateDisks) StatID(name string) (vfsx.FileID, error) {
	id, err := d.Mem.StatID(name)
	if strings.HasSuffix(name, vfsx.FileKeysName) {
		return id, err // it is compared with the ID of the open file
	}
	if _, drive, is := strings.Cut(name, "drive-"); is { // an open drive has another path than in the configuration, see vfsx.Hold
		id.Dev = uint64(drive[0] - '0')
	}
	return id, err
}

// TestSystemDiskMayFailWithoutAnExport checks that the keys do not lower the protection if the data directory is on the
// disk of a drive.
func TestSystemDiskMayFailWithoutAnExport(t *testing.T) {
	tier.Integration(t)
	const survives = "any one drive"
	for _, drives := range []int{2, 3} {
		bubble.Test(t, func(t *testing.T) {
			c := harness.MustOpen(t, harness.Options{FS: separateDisks{memfs.New()}, Dir: "/data", Zones: 1, DrivesPerZone: drives,
				Workers: true})
			defer closed(t, c)
			check := func(what, survives string) {
				t.Helper()
				time.Sleep(time.Minute) // the state must last
				wait.Met(5*time.Minute, func() bool { return c.Status(t.Context()).Plans[0].Survives == survives })
				s := c.Status(t.Context())
				if got := s.Plans[0].Survives; got != survives {
					t.Errorf("%d drives, %s: survives %q, want %q; keys %+v", drives, what, got, survives, s.Keys)
				}
			}
			check("with only the secrets of users", survives)
			if _, err := c.Keys.Create(t.Context(), kms.Spec{}); err != nil {
				t.Fatal(err)
			}
			check("with keys", survives)
			if risks := c.Status(t.Context()).Keys.Risks; len(risks) > 0 {
				t.Errorf("%d drives: got the risks %+v, want none", drives, risks)
			}
		})
	}
}

// TestKeySharesOnAMissingDriveDoNotCount uses four drives, of which two are needed to restore the keys.
func TestKeySharesOnAMissingDriveDoNotCount(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := harness.MustOpen(t, harness.Options{FS: separateDisks{fs}, Dir: "/data", Zones: 1, DrivesPerZone: 4, Workers: true})
		defer closed(t, c)
		_, err := c.Keys.Create(t.Context(), kms.Spec{})
		testkit.Must(t, err)
		protection := func(want string) {
			t.Helper()
			wait.NoError(t, 10*time.Minute, func() error {
				if got := c.Status(t.Context()).Protection.Text; !strings.Contains(got, want) {
					return fmt.Errorf("status says %q, want %q", got, want)
				}
				return nil
			})
		}
		protection("Any one drive can fail.")
		testkit.Must(t, fs.Rename("/data/zone-a/drive-4", "/away"))
		time.Sleep(time.Minute)
		protection("Any one drive can fail.")
		s := c.Status(t.Context())
		if split := s.Secrets[0].Splits[0]; len(split.Drives) != 3 || split.Need != 2 || len(s.Keys.Risks) > 0 {
			t.Errorf("got the shares %+v and the risks %+v, want three shares of which two are needed, and no risk", split, s.Keys.Risks)
		}
	})
}

func TestExportCountsOnlyOnAnotherDiskAndOnceItIsRecorded(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := separateDisks{memfs.New()}
		own := seal.NewKey() // only such a key depends on an export
		path := filepath.Join(t.TempDir(), "seal.key")
		testkit.Must(t, os.WriteFile(path, []byte(hex.EncodeToString(own[:])), 0o600))
		testkit.Must(t, vfsx.MakeDir(fs, filepath.Dir(path)))
		testkit.Must(t, escrow.CreateKeyFile(fs, "/proc/sys/kernel/random", "boot_id", []byte("here")))
		c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2, Workers: true,
			Config: func(cfg *config.Config) { cfg.SealKeyFile = path }})
		defer closed(t, c)
		time.Sleep(time.Minute)
		for _, dir := range []string{"/data", "/data/zone-a/drive-2"} {
			if disks := doctor.DisksOf(fs, dir); !c.Escrow.Endangers("here", disks) || c.Escrow.Endangers("elsewhere", disks) {
				t.Errorf("a file on the disk of %s must count as endangered exactly on this machine", dir)
			}
		}
		if c.Escrow.Endangers("here", "sdz") {
			t.Error("a file on another disk counts as endangered")
		}
		_, began, secrets, err := c.Escrow.Prepare(t.Context())
		testkit.Must(t, err)
		before := c.Status(t.Context()).Protection.Drives
		testkit.Must(t, c.Escrow.Record(t.Context(), began, secrets))
		if after := c.Status(t.Context()).Protection.Drives; before != 0 || after != 1 {
			t.Errorf("%d drives may fail before the record and %d after it, want 0 and 1", before, after)
		}
	})
}

func TestLostSecretOfUsersIsReportedWithoutEncryptedObjects(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 3, false)
		c := d.open()
		time.Sleep(time.Minute)
		closed(t, c)
		d.remove(dataDir)
		d.remove(d.drive(0) + "/keys.share")
		d.remove(d.drive(1) + "/keys.share")
		c = d.open()
		defer closed(t, c)
		time.Sleep(time.Minute)
		if all := c.Status(t.Context()).Troubles; c.Ready() != nil || !slices.ContainsFunc(all, func(o status.Trouble) bool { return o.Name == "keys-missing" }) {
			t.Errorf("got %v and %+v, want a ready node with keys-missing", c.Ready(), all)
		}
	})
}
