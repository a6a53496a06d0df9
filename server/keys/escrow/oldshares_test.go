package escrow

import (
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/memfs"
)

// Drives that are replaced one after the other must not add up to a majority, even if another drive is
// down meanwhile.
func TestReplacedDrivesDoNotAddUp(t *testing.T) {
	for name, down := range map[string]bool{"all drives are up": false, "one drive is down": true} {
		t.Run(name, func(t *testing.T) {
			m := &shareModel{T: t, rnd: rand.New(rand.NewPCG(1, 0)), fs: memfs.New(), keeper: NewKeeper(Config{})}
			m.ok(vfsx.MakeDir(m.fs, "/data"))
			m.newSecret()
			for range 5 {
				m.addDrive()
			}
			m.step()
			*m.drives[4].down = down
			discarded := slices.Clone(m.drives[:3])
			for range discarded {
				m.drives = m.drives[1:]
				m.addDrive()
				m.step()
				m.step()
			}
			if m.restore(m.fs, discarded) != nil {
				t.Error("the three discarded drives restore the store's current seal key")
			}
		})
	}
}

// Two of three drives cannot spare one, so they keep their old shares. That must not be silent.
func TestOldSharesAreReportedWhileADriveIsDown(t *testing.T) {
	m := &shareModel{T: t, rnd: rand.New(rand.NewPCG(1, 0)), fs: memfs.New(), keeper: NewKeeper(Config{})}
	m.ok(vfsx.MakeDir(m.fs, "/data"))
	m.newSecret()
	for range 3 {
		m.addDrive()
	}
	m.step()
	away := m.drives[2]
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{away.id: {ID: away.id, State: topology.DriveDown}}}
	expectWarning := func(when string, want bool) {
		t.Helper()
		m.step()
		m.step()
		if text := m.keeper.OldSharesWarning(top); (text != "") != want {
			t.Errorf("%s: got the warning %q, want one: %v", when, text, want)
		}
	}
	*away.down = true
	expectWarning("a drive is down", false)
	m.drives = m.drives[1:]
	m.addDrive()
	expectWarning("another one was replaced", true)
	*away.down = false
	expectWarning("the drive is back", false)
}

// The drives of an existing store have shares for a majority. They get the new ones, and lose the old ones only then.
func TestExistingSharesAreReplacedByThoseThatSurviveTheLossOfHalfOfTheDrives(t *testing.T) {
	for _, n := range []int{2, 4} {
		m := &shareModel{T: t, rnd: rand.New(rand.NewPCG(1, 0)), fs: memfs.New(), keeper: NewKeeper(Config{})}
		m.ok(vfsx.MakeDir(m.fs, "/data"))
		m.newSecret()
		for range n {
			m.addDrive()
		}
		m.stepFor(majority(n))
		if m.restore(m.fs.KillClone(), m.drives[:n/2]) != nil {
			t.Fatalf("%d of %d drives restore the key before the upgrade", n/2, n)
		}
		m.keeper = NewKeeper(Config{})
		m.step()
		for _, half := range [][]*testDrive{m.drives[:n/2], m.drives[n/2:]} {
			if m.restore(m.fs.KillClone(), half) == nil {
				t.Errorf("%d of %d drives do not restore the key", n/2, n)
			}
		}
		if m.keeper.state.Load().hasOld || m.restore(m.fs.KillClone(), m.drives[:n/2-1]) != nil {
			t.Errorf("%d drives keep old shares, or fewer than half of them restore the key", n)
		}
	}
}
