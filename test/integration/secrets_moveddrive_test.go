//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestDrivesChangePlaces: drives keep their keys when they are exchanged with each other while the server is stopped,
// and when the keys rotate afterwards.
func TestDrivesChangePlaces(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const other = "/data/zone-a/drive-2"
		fs := memfs.New()
		c := threeDrives(t, fs, true)
		write(t, c, "new")
		for range 3 {
			time.Sleep(10 * time.Minute)
			closed(t, c)
			testkit.Must(t, fs.Rename(lateDrive, "/disk"))
			testkit.Must(t, fs.Rename(other, lateDrive))
			testkit.Must(t, fs.Rename("/disk", other))
			c = threeDrives(t, fs, true)
			if n := len(c.Controller.Drives()); n != 3 {
				t.Errorf("%d of 3 drives are in use", n)
			}
			read(t, c, "new")
			testkit.Must(t, c.RotateMetadataKeys())
		}
		closed(t, c)
	})
}

// TestKeysInAnEmptyDirectory: released versions wrote keys into an empty directory, which then held files. A new drive
// is rebuilt there all the same.
func TestKeysInAnEmptyDirectory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := threeDrives(t, fs, true)
		write(t, c, "new")
		time.Sleep(time.Minute)
		closed(t, c)
		testkit.Must(t, fs.Rename(lateDrive, "/disk"))
		testkit.Must(t, fs.MkdirAll(lateDrive, 0o755))
		testkit.Must(t, fs.Rename("/disk/"+vfsx.FileKeysName, lateDrive+"/"+vfsx.FileKeysName))
		c = threeDrives(t, fs, true)
		time.Sleep(10 * time.Minute) // the drive must stay in use
		waitRebuilt(t, c)
		read(t, c, "new")
		closed(t, c)
	})
}
