//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// fileDamage damages a file with the given content.
type fileDamage struct {
	name  string
	apply func(s *store, file string, content []byte)
}

func fileDamages() []fileDamage {
	return []fileDamage{
		{"missing", func(s *store, file string, _ []byte) { testkit.Must(s, s.fs.Remove(file)) }},
		{"unreadable", func(s *store, file string, _ []byte) {
			bad, err := s.fs.StatID(file)
			testkit.Must(s, err)
			s.fs.SetHook(func(op memfs.Op, name string) error {
				if op == memfs.OpRead && name == file {
					if id, err := s.fs.StatID(file); err == nil && id.Same(bad) { // a new file has other sectors
						return syscall.EIO
					}
				}
				return nil
			})
		}},
		{"zeroed", func(s *store, file string, content []byte) {
			for at, b := range content {
				testkit.Must(s, s.fs.XorByte(file, int64(at), b))
			}
		}},
		{"changed", func(s *store, file string, content []byte) {
			at := len(content) / 2
			if found := regexp.MustCompile(`"store_id": "|"secret_key"`).FindIndex(content); found != nil {
				at = found[1] // credentials.json has no checksum, so only a change of its syntax can be repaired
			}
			if len(content) > 0 {
				testkit.Must(s, s.fs.XorByte(file, int64(at), 1))
			}
		}},
	}
}

// smallFiles returns the newest file of each kind in these directories, except extents, tables, logs and the ballast.
func (s *store) smallFiles(dirs ...string) map[string]string {
	byKind, numbers := map[string]string{}, regexp.MustCompile(`[0-9a-f]{16}|[0-9]{3,}`)
	for _, dir := range dirs {
		names, err := s.fs.List(dir)
		testkit.Must(s, err)
		for _, name := range slices.Sorted(slices.Values(names)) {
			file := path.Join(dir, name)
			info, err := s.fs.Stat(file)
			switch {
			case strings.HasPrefix(name, aside.Prefix):
				s.Fatalf("%s was set aside, want the metadata to stay in use", file)
			case err != nil, name == "ballast", slices.Contains([]string{".extent", ".sst", ".log"}, path.Ext(name)):
			case info.IsDir():
				maps.Copy(byKind, s.smallFiles(file))
			default:
				byKind[numbers.ReplaceAllString(file, "N")] = file
			}
		}
	}
	return byKind
}

// letWorkersWrite lets simulated time pass if a worker writes the file after a start.
func letWorkersWrite(file string) {
	if slices.Contains([]string{"keys.share", "objects.keys", config.CredentialsFile}, path.Base(file)) {
		time.Sleep(time.Minute)
	}
}

func TestNoSmallFileStopsAStoreOrCostsADrive(t *testing.T) {
	tier.Integration(t)
	for _, dirs := range [][]string{{"/first"}, {"/first", "/second", "/third"}} {
		for _, when := range []string{"running", "stopped"} {
			for _, damage := range fileDamages() {
				t.Run(fmt.Sprintf("1 of %d/%s/%s", len(dirs), when, damage.name), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { damage.run(newStore(t), dirs, when == "stopped") })
				})
			}
		}
	}
}

// run damages one file after the other in the same store, so a repair that is missing also shows with the next file.
func (damage fileDamage) run(s *store, dirs []string, stopped bool) {
	var drives []config.DriveSpec
	for _, dir := range dirs {
		testkit.Must(s, s.fs.MkdirAll(dir, 0o755))
		drives = append(drives, config.DriveSpec{Path: dir})
	}
	file := "no file"
	start := func() {
		ctx, cancel := context.WithCancel(s.Context())
		s.Cleanup(cancel)
		var err error
		s.Core, err = harness.Open(ctx, harness.Options{
			FS: s.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true,
			Config: func(c *config.Config) { c.Drives = drives },
			Tune:   func(t *core.Tuning) { t.Controller.PGsMax = 4 },
			Env: func(e *core.Env) {
				e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) }
				e.Waiting = func(why string) {
					s.Errorf("with %s, the start waits: %s", file, why)
					cancel()
				}
			},
		})
		if err != nil {
			s.Fatalf("with %s, the start fails: %v", file, err)
		}
		s.b.Core = s.Core
	}
	read := func() []byte {
		content, _ := vfsx.ReadAtMost(s.fs, file, 1<<20) // nil if it stays missing or unreadable
		return content
	}
	testkit.Must(s, escrow.CreateKeyFile(s.fs, "/data", escrow.EventsKey().Name, testkit.Content(1, 32)))
	testkit.Must(s, escrow.CreateKeyFile(s.fs, "/data", config.CredentialsFile, []byte(`{"format": 1, "access_key": "a", "secret_key": "b"}`)))
	start()
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
	s.put("small", 10)
	s.put("large", 200_000)
	s.put("deleted", 200_000)
	s.del("deleted")
	time.Sleep(20 * time.Minute) // the workers write their files
	s.wantClean()
	ids := slices.Collect(maps.Keys(s.Controller.Topology().Drives))
	kinds := slices.Sorted(maps.Keys(s.smallFiles("/data", dirs[0])))
	for _, want := range []string{"/data/identities.key", "/data/drives.json", "/first/drive.json", "/first/state/MANIFEST-N"} {
		if !slices.Contains(kinds, want) {
			s.Fatalf("the small files are %v, want %s among them", kinds, want)
		}
	}
	for _, kind := range kinds {
		if stopped {
			s.close()
		}
		if file = s.smallFiles("/data", dirs[0])[kind]; file == "" {
			if stopped {
				start()
			}
			continue // it exists only for a while
		}
		if !stopped {
			letWorkersWrite(file)
		}
		before := read()
		wantRepaired := func() {
			if fixed := path.Ext(file) == ".key" || path.Base(file) == config.CredentialsFile; fixed && !bytes.Equal(read(), before) {
				s.Errorf("%s has other content, want it repaired", file)
			}
		}
		if damage.apply(s, file, before); !stopped {
			s.put("during", 10_000)
			for _, p := range s.verify(false).Problems {
				rebuilt := strings.HasPrefix(file, p.Drive+"/index/") && strings.Contains(p.Detail, "the index is damaged, and cairn rebuilds it")
				if !rebuilt && (!strings.Contains(p.Detail, file) || !strings.Contains(p.Detail, "a restart repairs")) {
					s.Errorf("with %s, verify finds %q, want nothing, or the file and the remedy", file, p.Detail)
				}
			}
			wantRepaired()
			s.wantAll()
			s.close()
		}
		start()
		letWorkersWrite(file)
		wantRepaired()
		s.put("after", 10_000)
		s.wantAll()
		if r := s.verify(false); r.Found > 0 {
			s.Errorf("with %s, verify finds %v after a start, want nothing", file, r.Problems)
		}
		open := s.Controller.Drives()
		if len(open) != len(dirs) || slices.ContainsFunc(open, func(d *drive.Drive) bool { return !slices.Contains(ids, d.ID()) }) {
			s.Fatalf("with %s, want the same drives in use, got %+v", file, s.Controller.DriveStatus())
		}
	}
	s.smallFiles(dirs...)
	s.close()
}
