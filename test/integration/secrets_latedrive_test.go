//go:build integration

package integration

import (
	"encoding/hex"
	"fmt"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage/codec/seal"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const lateDrive = "/data/zone-a/drive-1"

func threeDrives(t *testing.T, fs *memfs.Mem, encrypt bool) *core.Core {
	t.Helper()
	return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 3, Workers: true,
		Tune: harness.EncryptMetadata(encrypt)})
}

// waitRebuilt waits until a store uses its three drives, and none of them lacks data.
func waitRebuilt(t *testing.T, c *core.Core) {
	t.Helper()
	wait.NoError(t, 30*time.Minute, func() error {
		if n, dirty := len(c.Controller.Drives()), c.Status(t.Context()).Redundancy.DirtySlots; n != 3 || dirty > 0 {
			return fmt.Errorf("%d of 3 drives are in use, and %d slots lack data: %+v", n, dirty, c.Controller.DriveStatus())
		}
		return nil
	})
}

// TestDriveComesLate: a drive that is mounted after the server has started keeps its metadata, and an
// empty disk in its place is rebuilt.
func TestDriveComesLate(t *testing.T) {
	tier.Integration(t)
	for _, encrypt := range []string{"never", "always"} {
		for _, empty := range []bool{false, true} {
			t.Run(fmt.Sprintf("encrypted %s, empty disk %v", encrypt, empty), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { comesLate(t, encrypt, empty) })
			})
		}
	}
}

func comesLate(t *testing.T, encrypt string, empty bool) {
	fs := memfs.New()
	c := threeDrives(t, fs, encrypt != "never")
	write(t, c, "new")
	time.Sleep(time.Minute)
	closed(t, c)
	testkit.Must(t, fs.Rename(lateDrive, "/disk"))
	if empty {
		testkit.Must(t, fs.MkdirAll(lateDrive, 0o755))
	}
	c = threeDrives(t, fs, encrypt == "always")
	time.Sleep(20 * time.Second)
	if !empty {
		testkit.Must(t, fs.Rename("/disk", lateDrive))
	}
	for range 2 {
		time.Sleep(10 * time.Minute) // background work must not harm the drive
		waitRebuilt(t, c)
		read(t, c, "new")
		closed(t, c)
		c = threeDrives(t, fs, encrypt == "always")
	}
	closed(t, c)
}

// TestOneBrokenDrive: a store starts without one of its drives, whatever is wrong with that, and uses it again once the
// cause is gone.
func TestOneBrokenDrive(t *testing.T) {
	tier.Integration(t)
	for _, encrypt := range []bool{false, true} {
		for _, what := range []string{"cannot be read", "has the seal key from before"} {
			t.Run(fmt.Sprintf("encrypted metadata %v, %s", encrypt, what), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { oneBroken(t, encrypt, what == "cannot be read") })
			})
		}
	}
}

func oneBroken(t *testing.T, encrypt, broken bool) {
	fs := memfs.New()
	a, b := seal.NewKey(), seal.NewKey()
	before, now := hex.EncodeToString(a[:]), hex.EncodeToString(b[:])
	t.Setenv("CAIRN_SEAL_KEY", before)
	c := threeDrives(t, fs, encrypt)
	write(t, c, "new")
	time.Sleep(time.Minute)
	closed(t, c)
	repair := func() {}
	if broken {
		repair = fs.Inject(memfs.Fault{Path: lateDrive, Err: syscall.EIO})
	} else {
		testkit.Must(t, fs.Rename(lateDrive, "/disk"))
		t.Setenv("CAIRN_SEAL_KEY", now+"\n"+before)
		c = threeDrives(t, fs, encrypt)
		testkit.Must(t, c.Keys.RotateSeal(t.Context()))
		time.Sleep(time.Minute)
		closed(t, c)
		t.Setenv("CAIRN_SEAL_KEY", now) // docs/guides/encryption-keys.md: the second line can go
		testkit.Must(t, fs.Rename("/disk", lateDrive))
	}
	c = threeDrives(t, fs, encrypt)
	read(t, c, "new")
	time.Sleep(5 * time.Minute)
	closed(t, c)
	repair()
	if !broken {
		t.Setenv("CAIRN_SEAL_KEY", now+"\n"+before)
	}
	c = threeDrives(t, fs, encrypt)
	time.Sleep(5 * time.Minute)
	waitRebuilt(t, c)
	read(t, c, "new")
	closed(t, c)
}
