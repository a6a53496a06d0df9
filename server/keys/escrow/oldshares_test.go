package escrow

import (
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/vfsx"
)

// Drives that are replaced one after the other must not add up to a majority (docs/keys.md), even if another drive is
// down meanwhile.
func TestReplacedDrivesDoNotAddUp(t *testing.T) {
	for name, down := range map[string]bool{"all drives are up": false, "one drive is down": true} {
		t.Run(name, func(t *testing.T) {
			m := &shareModel{T: t, rnd: rand.New(rand.NewPCG(1, 0)), fs: vfsx.NewMem(), keeper: NewKeeper(Config{})}
			m.ok(vfsx.MakeDir(m.fs, "/data"))
			m.newSecret()
			for range 5 {
				m.addDrive()
			}
			m.keep()
			*m.drives[4].away = down
			discarded := slices.Clone(m.drives[:3])
			for range discarded {
				m.drives = m.drives[1:]
				m.addDrive()
				m.keep()
				m.keep()
			}
			if m.restores(m.fs, discarded) != nil {
				t.Error("the three discarded drives restore the store's current seal key")
			}
		})
	}
}

// Two of three drives cannot spare one, so they keep their old shares. That must not be silent.
func TestOldSharesAreReportedWhileADriveIsDown(t *testing.T) {
	m := &shareModel{T: t, rnd: rand.New(rand.NewPCG(1, 0)), fs: vfsx.NewMem(), keeper: NewKeeper(Config{})}
	m.ok(vfsx.MakeDir(m.fs, "/data"))
	m.newSecret()
	for range 3 {
		m.addDrive()
	}
	m.keep()
	away := m.drives[2]
	top := &cluster.Topology{Drives: map[storage.DriveID]cluster.Drive{away.id: {ID: away.id, State: cluster.DriveDown}}}
	look := func(when string, want bool) {
		t.Helper()
		m.keep()
		m.keep()
		if text := m.keeper.OldSharesWarning(top); (text != "") != want {
			t.Errorf("%s: %q", when, text)
		}
	}
	*away.away = true
	look("a drive is down", false)
	m.drives = m.drives[1:]
	m.addDrive()
	look("another one was replaced", true)
	*away.away = false
	look("the drive is back", false)
}
