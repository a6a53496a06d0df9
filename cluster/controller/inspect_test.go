package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

const testStore = "5a5a"

func testID(n int) (id storage.DriveID) {
	id[0], id[15] = 0xd0, byte(n)
	return id
}

// slotsIn returns slots below /data, so many in each of the zones a, b, ...
func slotsIn(perZone ...int) (slots []Slot) {
	for z, n := range perZone {
		for i := range n {
			slots = append(slots, Slot{Path: fmt.Sprintf("/data/zone-%c/drive-%d", 'a'+z, i+1), Zone: topology.Zone(rune('a' + z))})
		}
	}
	return slots
}

// scene is a file system with drives on it and a configuration.
type scene struct {
	t   *testing.T
	fs  *memfs.Mem
	cfg Config
	reg registry
}

// newScene configures so many drives in each zone a, b, ... below /data and formats nothing.
func newScene(t *testing.T, perZone ...int) *scene {
	s := &scene{t: t, fs: memfs.New()}
	s.cfg = Config{DataDir: "/data", FS: s.fs, Now: time.Now, Describer: conditions.DriveWords{}}
	s.cfg.Slots = slotsIn(perZone...)
	s.must(s.fs.MkdirAll("/data", 0o755))
	s.reg = registry{Format: 1, StoreID: testStore}
	return s
}

func (s *scene) must(err error) { s.t.Helper(); testkit.Must(s.t, err) }

// format makes the drives with these numbers (from 1) in their slots.
func (s *scene) format(ns ...int) {
	for _, n := range ns {
		slot := s.cfg.Slots[n-1]
		s.drive(slot.Path, n, slot.Zone, testStore, 5)
	}
}

func (s *scene) drive(path string, n int, zone topology.Zone, store string, starts uint64) {
	s.t.Helper()
	s.must(s.fs.MkdirAll(path, 0o755))
	s.must(drive.Format(s.fs, path, drive.Identity{StoreID: store, DriveID: testID(n), Node: "n", Zone: string(zone), Path: s.cfg.slotName(path), Starts: starts}))
}

// record writes the registry as if the drives with these numbers were the store's, with voters on them.
func (s *scene) record(voters []int, ns ...int) {
	for _, n := range ns {
		slot := s.cfg.Slots[n-1]
		s.reg.Drives = append(
			s.reg.Drives,
			driveRecord{
				ID: testID(n), IDText: testID(n).String(), Zone: slot.Zone, Path: s.cfg.slotName(slot.Path), State: topology.DriveActive, Starts: 5,
			},
		)
	}
	g := groupRecord{ID: 1}
	for _, n := range voters {
		g.Voters = append(g.Voters, testID(n).String())
	}
	s.reg.Groups = []groupRecord{g}
	s.write()
}

// unrecorded has the registry know of a drive that the store never recorded.
func (s *scene) unrecorded(n int, path string, starts uint64) {
	s.reg.Drives = append(
		s.reg.Drives,
		driveRecord{
			ID: testID(n), IDText: testID(n).String(), Zone: "c", Path: s.cfg.slotName(path), State: topology.DriveActive, Starts: starts,
			Unrecorded: true,
		},
	)
	s.write()
}

func (s *scene) write() {
	s.t.Helper()
	s.must(writeJSON(s.fs, "/data/"+registryName, &s.reg))
}

func (s *scene) file(path string) {
	s.t.Helper()
	s.must(s.fs.MkdirAll(filepath.Dir(path), 0o755))
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	s.must(err)
	s.must(f.Close())
}

func (s *scene) move(from, to string) { s.t.Helper(); s.must(s.fs.Rename(from, to)) }

func (s *scene) swap(a, b int) {
	pa, pb := s.cfg.Slots[a-1].Path, s.cfg.Slots[b-1].Path
	s.move(pa, "/data/swap")
	s.move(pb, pa)
	s.move("/data/swap", pb)
}

func TestInspect(t *testing.T) {
	cases := map[string]struct {
		zones []int
		set   func(*scene)
		kind  StartKind
		want  []string // parts of the refusals; none: accepted
	}{
		"nothing anywhere": {[]int{1}, nil, NewStore, nil},
		"empty folders":    {[]int{1, 1, 1}, func(s *scene) { s.must(s.fs.MkdirAll("/data/zone-a/drive-1/lost+found", 0o755)) }, NewStore, nil},
		"a folder with foreign files": {[]int{1}, func(s *scene) { s.file("/data/zone-a/drive-1/holiday.jpg") }, NewStore,
			[]string{"/data/zone-a/drive-1", "not cairn's", "empty directory"}},
		"explicit paths without parent": {[]int{1}, func(s *scene) { s.cfg.Slots[0].Path = "/mnt/disk1/cairn" }, NewStore,
			[]string{"/mnt/disk1/cairn", "nor its parent", "mount the disk"}},
		"explicit path with a parent": {[]int{1}, func(s *scene) {
			s.cfg.Slots[0].Path = "/mnt/disk1"
			s.must(s.fs.MkdirAll("/mnt", 0o755))
		}, NewStore, nil},
		"a folder that somebody named and nobody made": {[]int{1}, func(s *scene) {
			s.cfg.Slots[0] = Slot{Path: "/mnt/disk1", Zone: "a", Named: true}
			s.must(s.fs.MkdirAll("/mnt", 0o755))
		}, NewStore, []string{"/mnt/disk1", "Mount the missing disk", "mkdir -p '/mnt/disk1'"}},
		"the same below the data folder": {[]int{1}, func(s *scene) { s.cfg.Slots[0].Named = true }, NewStore, []string{"mkdir -p"}},
		"a folder that somebody named and made": {[]int{1}, func(s *scene) {
			s.cfg.Slots[0].Named = true
			s.must(s.fs.MkdirAll(s.cfg.Slots[0].Path, 0o755))
		}, NewStore, nil},
		"a drive more that nobody mounted": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2)
			s.record([]int{1}, 1, 2)
			s.cfg.Slots[2].Named = true
		}, ExistingStore, nil},
		"a drive of the store that is not mounted": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.cfg.Slots[2].Named = true
		}, ExistingStore, nil},
		"a store":                        {[]int{1, 1, 1}, func(s *scene) { s.format(1, 2, 3); s.record([]int{1, 2, 3}, 1, 2, 3) }, ExistingStore, nil},
		"a store that lost its registry": {[]int{1, 1, 1}, func(s *scene) { s.format(1, 2, 3) }, ExistingStore, nil},
		"no drive of the store is left": {[]int{1, 1, 1}, func(s *scene) { s.record([]int{1, 2, 3}, 1, 2, 3) }, ExistingStore,
			[]string{testStore, "waits for its drives", "/data/zone-b/drive-1", "Mount them"}},
		"a damaged registry": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.rotWithMirror("/data/" + registryName)
		}, ExistingStore, nil},
		"a damaged registry and no drives": {[]int{1, 1, 1}, func(s *scene) {
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.rotWithMirror("/data/" + registryName)
		}, ExistingStore, []string{"waits for its drives", "mount them"}},
		"drives of two stores, no registry": {[]int{1, 1}, func(s *scene) {
			s.format(1)
			s.drive("/data/zone-b/drive-1", 2, "b", "0707", 5)
		}, ExistingStore, []string{"different stores", "0707: /data/zone-b/drive-1", testStore + ": /data/zone-a/drive-1"}},
		"drives swapped within a zone": {[]int{2, 2, 2}, func(s *scene) {
			s.format(1, 2, 3, 4, 5, 6)
			s.record([]int{1, 2, 3, 4, 5}, 1, 2, 3, 4, 5, 6)
			s.swap(1, 2)
		}, ExistingStore, nil},
		"a drive took another's place": {[]int{2, 2, 2}, func(s *scene) {
			s.format(1, 3, 4, 5, 6)
			s.record([]int{1, 2, 3, 4, 5}, 1, 2, 3, 4, 5, 6)
			s.move("/data/zone-a/drive-1", "/data/zone-a/drive-2")
		}, ExistingStore, nil},
		"one slot missing, a majority left": {[]int{1, 1, 1}, func(s *scene) { s.format(1, 2); s.record([]int{1, 2, 3}, 1, 2, 3) }, ExistingStore, nil},
		"two slots missing, no majority": {[]int{1, 1, 1}, func(s *scene) { s.format(1); s.record([]int{1, 2, 3}, 1, 2, 3) }, ExistingStore,
			[]string{"2 of 3 copies of the metadata", "/data/zone-b/drive-1", "/data/zone-c/drive-1"}},
		"an emptied slot": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2)
			s.must(s.fs.MkdirAll("/data/zone-c/drive-1", 0o755))
			s.record([]int{1, 2, 3}, 1, 2, 3)
		}, ExistingStore, nil},
		"fewer drives configured": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.cfg.Slots = s.cfg.Slots[:2]
		}, ExistingStore, nil},
		"the second voter is no longer configured": {[]int{2}, func(s *scene) {
			s.format(1, 2)
			s.record([]int{1, 2}, 1, 2)
			s.cfg.Slots = s.cfg.Slots[:1]
		}, ExistingStore, []string{"Bring back /data/zone-a/drive-2"}},
		"the second voter was replaced after drives.json was written": {[]int{2}, func(s *scene) {
			s.format(1)
			s.drive("/data/zone-a/drive-2", 7, "a", testStore, 1)
			s.record([]int{1, 2}, 1, 2)
		}, ExistingStore, nil},
		"more drives configured": {[]int{1, 1, 1}, func(s *scene) { s.format(1); s.record([]int{1}, 1) }, ExistingStore, nil},
		"a replacement was never recorded and is gone": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2)
			s.must(s.fs.MkdirAll("/data/zone-c/drive-1", 0o755))
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.unrecorded(7, "/data/zone-c/drive-1", 1)
		}, ExistingStore, nil},
		"a replacement was never recorded and is there": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2)
			s.drive("/data/zone-c/drive-1", 7, "c", testStore, 1)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.unrecorded(7, "/data/zone-c/drive-1", 1)
		}, ExistingStore, nil},
		"no permission for one drive": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.fs.Inject(memfs.Fault{Ops: memfs.OpList | memfs.OpOpen, Path: "/data/zone-b/drive-1", Err: fs.ErrPermission})
		}, ExistingStore, nil},
		"no permission": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.fs.Inject(memfs.Fault{Ops: memfs.OpList | memfs.OpOpen, Path: "/data/zone", Err: fs.ErrPermission})
		}, ExistingStore, []string{"/data/zone-b/drive-1", "no permission", "user"}},
		"a drive that cannot be read, a majority left": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.fs.Inject(memfs.Fault{Ops: memfs.OpList | memfs.OpOpen, Path: "/data/zone-b/drive-1", Err: errors.New("input/output error")})
		}, ExistingStore, nil},
		"a rotten identity, a majority left": {[]int{1, 1, 1}, func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.rotWithMirror("/data/zone-b/drive-1/drive.json")
		}, ExistingStore, nil},
		"a store half made": {[]int{1, 1}, func(s *scene) { s.intent(false); s.format(1) }, ResumeStore, nil},
		"a store half made, another configuration": {[]int{1, 1, 1}, func(s *scene) {
			s.intent(false)
			s.cfg.Slots = s.cfg.Slots[1:]
		}, ResumeStore, []string{"/data/zone-a/drive-1", "interrupted", "configure it", intentName}},
		"a store half made, a drive more": {[]int{1}, func(s *scene) {
			s.intent(false)
			s.cfg.Slots = append(s.cfg.Slots, Slot{Path: "/data/more", Zone: "b"})
		}, ResumeStore, []string{"/data/more", "same drives"}},
		"a store half made lost a drive": {[]int{1, 1}, func(s *scene) { s.intent(true); s.format(1) }, ResumeStore,
			[]string{"/data/zone-b/drive-1", "lost its data", "Nothing was stored yet"}},
		"a store half made, a stranger in a slot": {[]int{1, 1}, func(s *scene) {
			s.intent(false)
			s.drive("/data/zone-b/drive-1", 7, "b", testStore, 5)
		}, ResumeStore, []string{"/data/zone-b/drive-1", "a different drive"}},
		"a store made, its intent still there, drives.json damaged": {[]int{1, 1}, func(s *scene) {
			s.intent(true)
			s.format(1, 2)
			s.record([]int{1}, 1, 2)
			s.rotWithMirror("/data/" + registryName)
		}, ExistingStore, nil},
		"a store made, its intent still there": {[]int{1, 1}, func(s *scene) { s.intent(true); s.format(1, 2); s.record([]int{1}, 1, 2) }, ExistingStore, nil},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, c.zones...)
			if c.set != nil {
				c.set(s)
			}
			state, err := Inspect(s.cfg)
			if err != nil {
				t.Fatal(err)
			}
			if state.Kind != c.kind {
				t.Errorf("kind %d, want %d", state.Kind, c.kind)
			}
			err = state.canStart()
			if len(c.want) == 0 {
				if err != nil {
					t.Errorf("refused: %v", err)
				}
				return
			}
			if want := map[bool]errs.Kind{false: errs.InvalidArgument, true: errs.Unavailable}[len(state.Refusals) == 0]; !errs.Is(err, want) {
				t.Fatalf("%v, want a refusal, or what the start waits for", err)
			}
			for _, w := range c.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%q\ndoes not say %q", err, w)
				}
			}
		})
	}
}

// What is wrong with one drive is no reason to refuse the start: the store goes on with the others, and it is said what
// to do. (A drive that had been replaced while its disk was not mounted kept the whole node from starting.)
func TestInspectHolds(t *testing.T) {
	cases := map[string]struct {
		set  func(*scene)
		want []string // parts of what is said of the one drive that is not opened
	}{
		"a drive of another store": {func(s *scene) {
			s.format(1, 2)
			s.drive("/data/zone-c/drive-1", 3, "c", "0707", 5)
			s.record([]int{1, 2, 3}, 1, 2, 3)
		}, []string{"another store", "Mount the right disk"}},
		"a drive that was replaced returns": {func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2}, 1, 2, 3)
			s.reg.Drives[2].State = topology.DriveRemoved
			s.write()
		}, []string{"was replaced", "readmitted"}},
		"an old image of a drive": {func(s *scene) {
			s.format(1, 2, 3)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.reg.Drives[1].Starts = 9
			s.write()
		}, []string{"old image", "5 starts", "9"}},
		"an old image of a replacement that was never recorded": {func(s *scene) {
			s.format(1, 2)
			s.drive("/data/zone-c/drive-1", 7, "c", testStore, 1)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.unrecorded(7, "/data/zone-c/drive-1", 2)
		}, []string{"old image"}},
		"a drive of another node": {func(s *scene) {
			for i := range s.cfg.Slots {
				s.cfg.Slots[i].Zone = "a"
			}
			s.format(1, 2)
			s.must(drive.Format(s.fs, "/data/zone-c/drive-1", drive.Identity{StoreID: testStore, DriveID: testID(9), Node: "c2", Zone: "c", Path: "/mnt/disk1"}))
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.cfg.Node, s.cfg.Cluster = "n", &Cluster{Zone: "a"}
			s.must(WriteNode(s.fs, "/data", NodeIdentity{StoreID: testStore, Node: "n", Zone: "a"}))
		}, []string{"node c2", "put it back there", "cairn drive replace n:/data/zone-c/drive-1"}},
		"a drive in another zone": {func(s *scene) {
			s.format(1, 2)
			s.drive("/data/zone-d/drive-1", 3, "c", testStore, 5)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.cfg.Slots[2] = Slot{Path: "/data/zone-d/drive-1", Zone: "d"}
		}, []string{`zone "d"`, `of zone "c"`, "put it back", "zone=c"}},
		"a copy of a drive": {func(s *scene) {
			s.format(1, 2)
			s.drive("/data/zone-c/drive-1", 1, "a", testStore, 5)
			s.record([]int{1, 2, 3}, 1, 2, 3)
		}, []string{"copy of drive", "/data/zone-a/drive-1", "empty the directory of the copy"}},
		"foreign files": {func(s *scene) {
			s.format(1, 2)
			s.record([]int{1, 2, 3}, 1, 2, 3)
			s.file("/data/zone-c/drive-1/holiday.jpg")
		}, []string{"holds other files", "Mount the right disk"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, 1, 1, 1)
			c.set(s)
			state, err := Inspect(s.cfg)
			if err != nil || state.Err() != nil {
				t.Fatal(err, state.Err())
			}
			var held []string
			for _, f := range state.Slots {
				if f.HoldReason != "" {
					held = append(held, f.HoldReason)
				}
			}
			if len(held) != 1 {
				t.Fatalf("%q", held)
			}
			for _, w := range c.want {
				if !strings.Contains(held[0], w) {
					t.Errorf("%q\ndoes not say %q", held[0], w)
				}
			}
			if err := state.MustExist(); err == nil {
				t.Error("a look from outside would change it")
			}
		})
	}
}

// intent writes a bootstrap.json for the configured slots.
func (s *scene) intent(formatted bool) {
	in := &bootstrapIntent{Format: 1, StoreID: testStore, Formatted: formatted}
	for i, slot := range s.cfg.Slots {
		in.Drives = append(in.Drives, intentDrive{ID: testID(i + 1).String(), Path: s.cfg.slotName(slot.Path), Zone: slot.Zone})
	}
	s.must(writeJSON(s.fs, "/data/"+intentName, in))
}

func TestInspectMovedDataDir(t *testing.T) {
	s := newScene(t, 1, 1, 1)
	s.format(1, 2)
	s.record([]int{1, 2, 3}, 1, 2, 3)
	s.move("/data", "/elsewhere")
	s.cfg.DataDir = "/elsewhere"
	for i := range s.cfg.Slots {
		s.cfg.Slots[i].Path = "/elsewhere" + strings.TrimPrefix(s.cfg.Slots[i].Path, "/data")
	}
	state, err := Inspect(s.cfg)
	if err != nil || state.Err() != nil || state.Slots[2].State != drive.Missing {
		t.Fatal(err, state)
	}
}

// mountFS gives the folders in mounts, with all below, a device that they share.
type mountFS struct {
	vfsx.FS
	mounts map[string]bool
}

func (m mountFS) StatID(name string) (vfsx.FileID, error) {
	id, err := m.FS.StatID(name)
	for dir := range m.mounts {
		if m.mounts[dir] && (name == dir || isBelow(name, dir)) {
			id.Dev = 99
		}
	}
	return id, err
}

func TestInspectBareMountPoint(t *testing.T) {
	s := newScene(t, 1, 1, 1)
	s.format(1, 2)
	s.record([]int{1, 2, 3}, 1, 2, 3)
	s.reg.Drives[2].Mount = true
	s.write()
	third := s.cfg.Slots[2].Path
	s.must(s.fs.MkdirAll(third, 0o755))
	s.cfg.FS = mountFS{s.fs, map[string]bool{}}
	state, err := Inspect(s.cfg)
	if err != nil || !state.Slots[2].Unmounted || state.Slots[2].State != drive.Missing {
		t.Fatalf("a bare mount point was taken for an empty drive: %+v %v", state.Slots[2], err)
	}
	s.cfg.FS = mountFS{s.fs, map[string]bool{third: true}}
	state, err = Inspect(s.cfg)
	if err != nil || state.Slots[2].Unmounted || state.Slots[2].State != drive.Empty {
		t.Fatalf("a new disk mounted there is an empty drive: %+v %v", state.Slots[2], err)
	}
}

// An empty folder is an emptied drive only while the file system is there that the drive stood on. (A disk that was not
// mounted at boot left an empty folder, and a new drive was made there in its place.)
func TestUnmounted(t *testing.T) {
	const dir = "/mnt/disk1/cairn"
	for name, c := range map[string]struct {
		then, now []string // folders on a device of their own
		forgot    bool     // the release that wrote drives.json remembered nothing
		missing   bool
	}{
		"no disk was needed":                  {nil, nil, false, false},
		"the disk is there":                   {[]string{"/mnt/disk1"}, []string{"/mnt/disk1"}, false, false},
		"the disk is not mounted":             {[]string{"/mnt/disk1"}, nil, false, true},
		"the folder was the mount point":      {[]string{dir}, nil, false, true},
		"all disks were below another one":    {[]string{"/mnt"}, nil, false, true},
		"a disk more":                         {nil, []string{"/mnt/disk1"}, false, false},
		"a container's folder, without disk":  {[]string{dir}, []string{dir, "/data"}, false, true},
		"nothing is remembered":               {nil, nil, true, true},
		"nothing is remembered, disk or none": {[]string{"/mnt/disk1"}, []string{"/mnt/disk1"}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, 1, 1, 1)
			s.cfg.Slots[2].Path = dir
			s.format(1, 2)
			s.must(s.fs.MkdirAll(dir, 0o755))
			mounted := func(dirs []string) mountFS {
				m := mountFS{s.fs, map[string]bool{}}
				for _, d := range dirs {
					m.mounts[d] = true
				}
				return m
			}
			s.record([]int{1, 2, 3}, 1, 2, 3)
			if s.cfg.FS = mounted(c.then); !c.forgot {
				s.reg.Drives[2].recordMount(&s.cfg, dir)
			}
			s.write()
			s.cfg.FS = mounted(c.now)
			state, err := Inspect(s.cfg)
			if err != nil || state.Err() != nil {
				t.Fatal(err, state.Err())
			}
			if f := state.Slots[2]; f.Unmounted != c.missing || c.missing != (f.State == drive.Missing) {
				t.Errorf("%+v", f)
			}
		})
	}
}

func TestConfigRefusals(t *testing.T) {
	fsys := memfs.New()
	for want, cfg := range map[string]Config{
		"no drive":           {DataDir: "/data"},
		"not an absolute":    {DataDir: "data", Slots: []Slot{{Path: "/a", Zone: "a"}}},
		"configured twice":   {DataDir: "/data", Slots: []Slot{{Path: "/a", Zone: "a"}, {Path: "/a/", Zone: "b"}}},
		"are nested":         {DataDir: "/data", Slots: []Slot{{Path: "/a", Zone: "a"}, {Path: "/a/b", Zone: "b"}}},
		"cannot be a drive":  {DataDir: "/data", Slots: []Slot{{Path: "/data", Zone: "a"}}},
		"or be inside one":   {DataDir: "/mnt/data", Slots: []Slot{{Path: "/mnt", Zone: "a"}}},
		"no zone":            {DataDir: "/data", Slots: []Slot{{Path: "/a"}}},
		`"b": not an absolu`: {DataDir: "/data", Slots: []Slot{{Path: "b", Zone: "a"}}},
	} {
		cfg.FS = fsys
		if _, err := Inspect(cfg); !errs.Is(err, errs.InvalidArgument) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestLock(t *testing.T) {
	fsys := memfs.New()
	if err := fsys.MkdirAll("/d", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := lockDir(fsys, "/d")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockDir(fsys, "/d"); !errs.Is(err, errs.Busy) || !strings.Contains(err.Error(), "pid ") || !strings.Contains(err.Error(), "/d") {
		t.Fatal(err)
	}
	l.Close()
	l, err = lockDir(fsys, "/d")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

// What a newer release wrote is neither guessed at nor written over.
func TestFilesOfANewerReleaseAreRejected(t *testing.T) {
	for _, name := range []string{registryName, intentName, nodeName} {
		s := newScene(t, 1, 1)
		s.format(1, 2)
		s.record([]int{1}, 1, 2)
		s.must(writeJSON(s.fs, "/data/"+name, map[string]any{"format": fileFormat + 1, "drives": "elsewhere"}))
		s.cfg.Node, s.cfg.Cluster = "n", &Cluster{Zone: "a"}
		s.cfg.Slots = s.cfg.Slots[:1]
		if _, err := Inspect(s.cfg); !errs.Is(err, errs.NotImplemented) || !strings.Contains(err.Error(), "newer version") || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func (s *scene) rotWithMirror(path string) {
	s.must(s.fs.XorByte(path, 0, 0xff))
	s.must(s.fs.XorByte(path+mirrored.Suffix, 0, 0xff))
}

func TestRegistryRoundTrip(t *testing.T) {
	s := newScene(t, 1, 1)
	s.record([]int{1}, 1, 2)
	got, err := readRegistry(s.fs, "/data")
	if err != nil || !got.equal(&s.reg) {
		t.Fatalf("%+v %v", got, err)
	}
	s.rotWithMirror("/data/" + registryName)
	if _, err := readRegistry(s.fs, "/data"); !errs.Is(err, errs.Corrupt) {
		t.Fatal(err)
	}
}

// A new drive is not made in the folder that waits for its disk: it would fill the file system above. The system's own
// list says what is to be mounted.
func TestNewDriveWaitsForItsDisk(t *testing.T) {
	s := newScene(t, 1, 1, 1)
	third := s.cfg.Slots[2].Path
	for _, slot := range s.cfg.Slots {
		s.must(s.fs.MkdirAll(slot.Path, 0o755))
	}
	s.must(s.fs.MkdirAll("/etc", 0o755))
	f, err := s.fs.Create("/etc/fstab", vfs.WriteCategoryUnspecified)
	s.must(err)
	_, err = f.Write([]byte("# disks\nUUID=1 / ext4 defaults 0 1\n/dev/sdb " + third + " xfs defaults 0 0\n"))
	s.must(err)
	s.must(f.Close())
	s.cfg.FS = mountFS{s.fs, map[string]bool{}}
	state, err := Inspect(s.cfg)
	if err != nil || len(state.Refusals) != 1 || !strings.Contains(state.Refusals[0], third+": nothing is mounted at "+third) || !strings.Contains(state.Refusals[0], "mount the disk") {
		t.Fatalf("%q %v", state.Refusals, err)
	}
	s.cfg.FS = mountFS{s.fs, map[string]bool{third: true}}
	if state, err = Inspect(s.cfg); err != nil || len(state.Refusals) > 0 {
		t.Fatalf("%q %v", state.Refusals, err)
	}
}
