//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// oldStore returns a stopped store with names in its tables, logs and manifests, as before 0.7.0. Its next start converts them.
func oldStore(t *testing.T, drives int, sealKeyFile string) *disks {
	t.Helper()
	d := newDisks(t, drives, false)
	d.sealKeyFile = sealKeyFile
	for range 2 {
		c := d.open()
		write(t, c, "old")
		time.Sleep(2 * time.Minute)
		wantStatus(t, c, "is in clear text")
		closed(t, c)
	}
	if len(d.clearFiles()) == 0 || d.read(d.drive(0)+"/metadata.keys") != nil {
		t.Fatal("the metadata of the old store is encrypted")
	}
	d.encrypt = true
	return d
}

// clearFiles returns the files that reveal names. Old shards keep theirs. The second copy of a log is inverted.
func (d *disks) clearFiles() []string {
	inverted := []byte(secretName)
	for i := range inverted {
		inverted[i] ^= 0xff
	}
	found := slices.Concat(find(d.T, d.fs, "/mnt", []byte(secretName), inverted), find(d.T, d.fs, dataDir, []byte(secretName)))
	return slices.DeleteFunc(found, func(path string) bool { return strings.HasSuffix(path, ".extent") })
}

// wantStatus checks what the status says about metadata in clear text. "" is nothing.
func wantStatus(t *testing.T, c *core.Core, want string) {
	t.Helper()
	if got := strings.Join(c.Status(t.Context()).ClearMetadata, " "); !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("the status says %q, want %q", got, want)
	}
}

// finishConversion follows the advice of the status, closes the store, and checks that no clear text is left.
func (d *disks) finishConversion(c *core.Core) {
	d.Helper()
	time.Sleep(2 * time.Minute)
	if len(c.Status(d.Context()).ClearMetadata) > 0 {
		wantStatus(d.T, c, "one restart encrypts it")
		closed(d.T, c)
		c = d.open()
		time.Sleep(2 * time.Minute)
	}
	wantStatus(d.T, c, "")
	if found := d.clearFiles(); len(found) > 0 {
		d.Errorf("these files still have names: %q", found)
	}
	read(d.T, c, "old")
	closed(d.T, c)
}

func TestUpgradeAndOneRestartLeaveNoClearMetadata(t *testing.T) {
	tier.CI(t)
	for _, drives := range []int{1, 2, 3} {
		t.Run(fmt.Sprint(drives, " drives"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := oldStore(t, drives, "")
				c := d.open()
				write(t, c, "new")
				d.finishConversion(c)

				d.remove(dataDir)
				c = d.open()
				read(t, c, "new")
				closed(t, c)
			})
		})
	}
}

// Half of the cuts also lose the data directory, which has the only copy of a new key until the drives have theirs.
func TestPowerCutsDuringTheConversionLoseNothing(t *testing.T) {
	tier.Integration(t)
	for _, drives := range []int{1, 2} {
		t.Run(fmt.Sprint(drives, " drives"), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed.Of(t), 0))
			bubble.Test(t, func(t *testing.T) {
				d := oldStore(t, drives, "")
				for i, cut := range d.cutsOfConversion(random) {
					if d.fs = cut; i%2 == 0 {
						d.remove(dataDir)
					}
					d.finishConversion(d.open())
				}
			})
		})
	}
}

// cutsOfConversion converts the store, and returns what some power cuts after its first key file would have left.
func (d *disks) cutsOfConversion(random *rand.Rand) (cuts []*memfs.Mem) {
	const cutsMax, changesBetweenMax = 8, 50
	var mu sync.Mutex
	fs, begun, next := d.fs, false, 0
	fs.SetHook(func(op memfs.Op, path string) error {
		mu.Lock()
		defer mu.Unlock()
		begun = begun || (op == memfs.OpRename && strings.Contains(path, "metadata.keys"))
		if !begun || op&(memfs.OpWrite|memfs.OpSync|memfs.OpSyncDir|memfs.OpRename) == 0 || len(cuts) == cutsMax {
			return nil
		}
		if next--; next < 0 {
			cuts, next = append(cuts, fs.CrashClone(random.Uint64())), random.IntN(changesBetweenMax)
		}
		return nil
	})
	d.finishConversion(d.open())
	if len(cuts) < 2 {
		d.Fatalf("got %d cuts, want several", len(cuts))
	}
	return cuts
}

func TestConversionWaitsUntilTheDrivesHaveItsKeyAndSpace(t *testing.T) {
	tier.Integration(t)
	for obstacle, cause := range map[string]func(*disks) (end func()){
		"a drive cannot store the key": func(d *disks) func() {
			return d.fs.Inject(memfs.Fault{Ops: memfs.OpRename, Path: d.drive(1) + "/keys.share", Err: syscall.ENOSPC})
		},
		"the data directory is full": func(d *disks) func() {
			return d.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: dataDir + "/metadata.key", Err: syscall.ENOSPC})
		},
	} {
		t.Run(obstacle, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := oldStore(t, 2, "")
				for _, file := range []string{dataDir + "/metadata.key", d.drive(0) + "/keys.share", d.drive(1) + "/keys.share"} {
					d.remove(file) // 0.6.0 has no such key
				}
				end := cause(d)
				c := d.open()
				time.Sleep(5 * time.Minute)
				write(t, c, "new")
				wantStatus(t, c, "until all drives there work and have free space")
				end()
				time.Sleep(10 * time.Minute)
				d.finishConversion(c)
			})
		})
	}
}

func TestConversionWaitsForAnExportOfTheOperatorsSealKey(t *testing.T) {
	tier.CI(t)
	file := filepath.Join(t.TempDir(), "seal.key")
	testkit.Must(t, os.WriteFile(file, []byte(strings.Repeat("a", 64)), 0o600))
	bubble.Test(t, func(t *testing.T) {
		d := oldStore(t, 1, file)
		c := d.open()
		time.Sleep(5 * time.Minute)
		wantStatus(t, c, "cairn keys export")
		_, err := c.Escrow.Export(t.Context())
		testkit.Must(t, err)
		d.finishConversion(c)
	})
}
