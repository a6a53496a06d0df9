package escrow

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/cluster/plan/loss"
	"cairn/server/config"
	"cairn/storage"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// testDrive is the directory of a drive.
type testDrive struct {
	fs   vfsx.FS
	id   storage.DriveID
	dir  string
	down *bool
}

func (d *testDrive) ID() storage.DriveID                           { return d.id }
func (d *testDrive) Wake(context.Context, storage.WakeCause) error { return nil }

func (d *testDrive) Dir() string  { return d.dir }
func (d *testDrive) FS() vfsx.FS  { return d.fs }
func (d *testDrive) Check() error { return nil }

// shareModel is a store that consists only of secret files and drives.
type shareModel struct {
	*testing.T
	rnd    *rand.Rand
	fs     *memfs.Mem
	keeper *Keeper
	made   int
	drives []*testDrive // that the store has
	secret []byte       // identities.key

	promised []*testDrive        // any need of them can restore the data directory
	need     int                 // it counts drives that were down, too
	secrets  [][]byte            // as it was then, or later
	lost     map[*testDrive]bool // removed and destroyed drives
	removed  int                 // how many of them, since all drives were last up
}

func (m *shareModel) ok(err error) { m.Helper(); testkit.Must(m, err) }

func (m *shareModel) addDrive() {
	m.made++
	d := &testDrive{m.fs, storage.DriveID{byte(m.rnd.Uint32()), byte(m.made)}, fmt.Sprintf("/mnt/%d", m.made), new(bool)}
	m.ok(vfsx.MakeDir(m.fs, d.dir))
	m.drives = append(m.drives, d)
}

func (m *shareModel) put(name string, b []byte) {
	m.Helper()
	m.ok(vfsx.ReplacePrivateFile(m.fs, "/data/"+name, b))
}

func (m *shareModel) newSecret() {
	k := seal.NewKey()
	m.secret = k[:]
	m.secrets = append(m.secrets, m.secret)
	m.put("identities.key", m.secret)
}

// randomChange makes a random change.
func (m *shareModel) randomChange() {
	d := m.drives[m.rnd.IntN(len(m.drives))]
	switch m.rnd.IntN(8) {
	case 0, 1:
		if len(m.drives) < 9 {
			m.addDrive()
		}
	case 2:
		gone := 0
		for _, p := range m.promised {
			if m.lost[p] || p == d {
				gone++
			}
		}
		if len(m.drives) > 1 && len(m.promised)-gone >= m.need {
			m.drives = slices.DeleteFunc(m.drives, func(o *testDrive) bool { return o == d })
			m.lost[d] = true
			m.removed++
			m.ok(m.fs.RemoveAll(d.dir))
		}
	case 3, 4:
		*d.down = !*d.down
	case 5:
		m.put("credentials.json", fmt.Append(nil, m.rnd.Uint64()))
	case 6:
		m.newSecret()
	}
}

// sharesNeeded returns the number of shares that n drives on disks of their own need.
func sharesNeeded(n int) int {
	drives := make([]topology.Drive, n)
	for i := range drives {
		drives[i].ID = storage.DriveID{byte(i + 1)}
	}
	return loss.SharesNeeded(drives)
}

// step runs one step of the keeper.
func (m *shareModel) step() { m.stepFor(sharesNeeded(len(m.drives))) }

func (m *shareModel) stepFor(needed int) {
	p := &sharePlan{store: "store", secrets: [][]byte{m.secret}, localDrives: len(m.drives), names: singleNodeSecrets(), saved: savedFiles{map[string][]byte{}, map[string][][]byte{}}}
	var up []Drive
	for _, d := range m.drives {
		p.drives = append(p.drives, d.id)
		if !*d.down {
			up = append(up, d)
		}
	}
	p.need = needed
	slices.SortFunc(p.drives, func(a, b storage.DriveID) int { return bytes.Compare(a[:], b[:]) })
	m.ok(p.readFiles(new(KeysInUse), m.fs, "/data"))
	for more := true; more; {
		var err error
		_, more, err = m.keeper.apply(m.fs, p, up, nil)
		m.ok(err)
		if len(up) == len(m.drives) {
			m.promised, m.need, m.secrets = slices.Clone(m.drives), p.need, [][]byte{m.secret}
			m.removed = 0
		} else if need := p.need; (m.removed >= need-1 || m.need == 1) && len(up) > need { // the old shares may go early
			m.promised, m.need = slices.DeleteFunc(slices.Clone(m.drives), func(d *testDrive) bool { return *d.down }), need
		}
	}
}

// restore tries to restore the data directory from some drives.
func (m *shareModel) restore(fs *memfs.Mem, from []*testDrive) []byte {
	m.Helper()
	cfg := config.Default()
	cfg.DataDir = "/restored"
	for _, d := range from {
		cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: d.dir})
	}
	_, err := RestoreKeyFiles(fs, &cfg, nil)
	m.ok(err)
	b, err := ReadKeyFile(fs, "/restored/identities.key")
	if err != nil {
		return nil
	}
	return b
}

// check cuts the power, removes the data directory and as many drives as may fail, and restores.
func (m *shareModel) check(when string) {
	m.Helper()
	left := slices.DeleteFunc(slices.Clone(m.promised), func(d *testDrive) bool { return m.lost[d] })
	m.rnd.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
	left = left[:m.need]
	got := m.restore(m.fs.CrashClone(m.rnd.Uint64()), left)
	if !slices.ContainsFunc(m.secrets, func(k []byte) bool { return bytes.Equal(k, got) }) {
		m.Fatalf("%s: %d of %d drives do not give back the key", when, len(left), len(m.promised))
	}
}

// TestOnlyAMajorityOfDrivesRestoresKeys lets drives join, leave, fail and return, and secrets change, while the power
// fails at any moment. The needed number of drives, at most a majority, can always restore the data directory, and fewer drives never can.
func TestOnlyAMajorityOfDrivesRestoresKeys(t *testing.T) {
	tier.CI(t)
	s := seed.Of(t)
	for round := range uint64(20) {
		rnd := rand.New(rand.NewPCG(s, round))
		m := &shareModel{T: t, rnd: rnd, fs: memfs.New(), keeper: NewKeeper(Config{}), lost: map[*testDrive]bool{}}
		m.ok(vfsx.MakeDir(m.fs, "/data"))
		m.newSecret()
		for range 1 + rnd.IntN(5) {
			m.addDrive()
		}
		m.step()
		for range 25 {
			m.randomChange()
			busy := false
			m.fs.SetHook(func(op memfs.Op, path string) error {
				if op&memfs.OpMutate != 0 && !busy && m.rnd.IntN(6) == 0 {
					busy = true
					m.check("in the middle, before " + path)
					busy = false
				}
				return nil
			})
			m.step()
			m.fs.SetHook(nil)
			m.check("after a step")
			if rnd.IntN(4) == 0 {
				m.keeper = NewKeeper(Config{}) // the process restarts
			}
		}
		for _, d := range m.drives {
			*d.down = false
		}
		m.step()
		m.step()
		if n := sharesNeeded(len(m.drives)) - 1; n > 0 {
			rnd.Shuffle(len(m.drives), func(i, j int) { m.drives[i], m.drives[j] = m.drives[j], m.drives[i] })
			if got := m.restore(m.fs.KillClone(), m.drives[:n]); got != nil {
				t.Fatalf("round %d: %d of %d drives give back the key", round, n, len(m.drives))
			}
		}
	}
}
