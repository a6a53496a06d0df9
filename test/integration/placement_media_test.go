//go:build integration

package integration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/cmd/cairn/cli/show"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// mixedStore is a store whose drives are named by letters. The system reports x, y and z as SSDs, and the others as
// hard disks.
type mixedStore struct {
	*store
	letters string
	labels  map[rune]string // in the configuration
	extra   []config.DriveSpec

	rest string // --drive-rest; empty: the default
	tune func(*core.Tuning)
}

const ssdLetters, ssdBytes = "xyz", 48 << 20

func letterDir(letter rune) string { return "/mnt/drive-" + string(letter) }

// mixedDisks has small SSDs and large hard disks.
type mixedDisks struct{ ownDisks }

func (d mixedDisks) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	if _, drive, ok := strings.Cut(name, "drive-"); ok && strings.Contains(ssdLetters, drive[:1]) {
		return smallDisks{d.Mem, ssdBytes}.GetDiskUsage(name)
	}
	return smallDisks{d.Mem, 1 << 30}.GetDiskUsage(name)
}

func onMixedStore(t *testing.T, letters string, test func(*mixedStore)) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &mixedStore{store: newStore(t), letters: letters}
		for _, letter := range letters + ssdLetters {
			if err := s.fs.MkdirAll(letterDir(letter), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		s.start()
		t.Cleanup(s.close)
		test(s)
	})
}

func (s *mixedStore) start() {
	s.Helper()
	s.Core = harness.MustOpen(s, s.options())
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
	harness.TellTime(s.Core)
}

func (s *mixedStore) options() harness.Options {
	return harness.Options{
		FS: mixedDisks{ownDisks{s.fs}}, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) {
			c.LifecycleDay, c.Reserve = cmp.Or(s.day, aDay), 1<<20
			c.DriveRest, c.RestoreTimeMax = cmp.Or(s.rest, c.DriveRest), time.Second
			for _, letter := range s.letters {
				c.Drives = append(c.Drives, config.DriveSpec{Path: letterDir(letter), Label: s.labels[letter]})
			}
			c.Drives = append(c.Drives, s.extra...)
		},
		Tune: func(t *core.Tuning) {
			t.Controller.PGsMax = 8
			if s.tune != nil {
				s.tune(t)
			}
			t.Controller.Medium = func(dev uint64) topology.Label {
				if strings.ContainsRune(ssdLetters, rune(dev-100)) { // see ownDisks
					return topology.SSDLabel
				}
				return topology.HDDLabel
			}
		},
	}
}

func (s *mixedStore) assign(media string) {
	s.Helper()
	wait.NoError(s.T, time.Minute, func() error {
		_, err := s.AssignMedia(s.Context(), status.MediaRequest{Assign: media})
		return err
	})
}

func (s *mixedStore) awaitRewrite() {
	s.Helper()
	wait.Until(s.T, 30*time.Minute, "all data is rewritten", func() bool {
		time.Sleep(5 * time.Second)
		return len(plan.WillNeedReencoding(s.Controller.Topology())) == 0
	})
}

// awaitStatus waits until the output of status contains some texts.
func (s *mixedStore) awaitStatus(texts ...string) {
	s.Helper()
	wait.NoError(s.T, 5*time.Minute, func() error {
		time.Sleep(2 * time.Second)
		st, out := s.Core.Status(s.Context()), &strings.Builder{}
		show.Status(out, &st, time.Now())
		words := strings.Join(strings.Fields(out.String()), " ")
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(words, text) }) {
			return fmt.Errorf("want %q in:\n%s", texts, out)
		}
		return nil
	})
}

// metadataOnSSDs checks that each group has five voters, and that its leader and so many of them are on SSDs.
func (s *mixedStore) metadataOnSSDs(want int) error {
	t := s.Controller.Topology()
	for _, g := range s.Groups.Status() {
		voters := slices.DeleteFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return !r.Voter })
		fast, leads := 0, false
		for _, r := range voters {
			if t.Drives[r.Drive].Label.Fast() {
				fast, leads = fast+1, leads || r.ID == g.Leader
			}
		}
		if len(voters) != 5 || fast != want || !leads {
			return fmt.Errorf("group %d has %d of %d voters on SSDs, want %d of 5; one of them leads: %v", g.Group, fast, len(voters), want, leads)
		}
	}
	return nil
}

func (s *mixedStore) wantOn(medium topology.Label, keys ...string) {
	s.Helper()
	t := s.Controller.Topology()
	for _, key := range keys {
		for _, ref := range s.row(key).GetData().GetChunks() {
			for _, id := range t.PGs[storage.PGID(ref.Pg)].Drives {
				if d := t.Drives[id]; d.Label != medium {
					s.Fatalf("%s has a shard on %s (%s), want %s", key, d.Path, d.Label, medium)
				}
			}
		}
	}
}

// without runs a test on a copy of the store that has lost some drives.
func (s *mixedStore) without(letters string, test func(*mixedStore)) {
	c := &mixedStore{store: new(*s.store), letters: s.letters}
	c.fs = s.fs.CrashClone(s.rnd.Uint64())
	for _, letter := range letters {
		if err := c.fs.RemoveTree(letterDir(letter)); err != nil {
			s.Fatal(err)
		}
	}
	c.start()
	defer c.close()
	test(c)
}

func TestClassesAndMetadataUseTheirMedia(t *testing.T) {
	onMixedStore(t, "abcdefghixyz", func(s *mixedStore) {
		wait.NoError(s.T, 10*time.Second, func() error { return s.metadataOnSSDs(3) })
		s.put("hot/before", 1_500_000)
		s.put("hot/small", 20_000)
		s.awaitStatus("ssd: 3 drives", "hdd: 9 drives", "Objects span SSDs and hard disks")
		s.assign("hdd,STANDARD=ssd")
		s.awaitRewrite()
		s.put("logs/a", 2_500_000)
		s.put("archive/b", 200_000)
		s.wantOn("ssd", "hot/before", "hot/small", "logs/a", "archive/b")

		s.rules(moving("logs/", 1, storage.GlacierIR), moving("archive/", 1, storage.GlacierIR))
		s.waitClass(storage.GlacierIR, "logs/a", "archive/b")
		s.awaitRewrite()
		s.wantOn("hdd", "logs/a", "archive/b")
		s.wantOn("ssd", "hot/before", "hot/small")
		s.wantAll()
		s.wantClean()

		s.awaitStatus("Any two drives can fail.", "STANDARD on ssd as 1+2", "STANDARD_IA on hdd as 7+2")
		for _, lost := range []string{"xy", "az", "ab", "ei"} {
			s.without(lost, func(s *mixedStore) { s.wantAll() })
		}
		s.without("x", func(s *mixedStore) {
			s.put("hot/after", 300_000)
			s.awaitStatus("Metadata writes wait for hard disks while drive node-1:/mnt/drive-x is down", "Drive /mnt/drive-x has been missing")
			s.wantAll()
		})
	})
}

func TestMetadataMovesToNewSSDsAndLeavesAFullOne(t *testing.T) {
	onMixedStore(t, "abcde", func(s *mixedStore) {
		s.put("before", 300_000)
		s.awaitStatus("Small uploads are faster with 3 or more SSDs")
		s.close()
		s.letters, s.labels = "abcdexyz", map[rune]string{'x': "meta", 'y': "meta", 'z': "meta"}
		s.start()
		wait.NoError(s.T, 5*time.Minute, func() error { return s.metadataOnSSDs(3) })

		foreign := letterDir('x') + "/foreign"
		f, err := s.fs.CreateFile(foreign)
		if err == nil {
			_, err = f.Write(make([]byte, ssdBytes-1<<20))
			f.Close()
		}
		if err != nil {
			s.Fatal(err)
		}
		wait.NoError(s.T, 5*time.Minute, func() error { return s.metadataOnSSDs(2) })
		s.awaitStatus("drive node-1:/mnt/drive-x is too full for more metadata")
		s.put("meanwhile", 300_000)
		if err := s.fs.Remove(foreign); err != nil {
			s.Fatal(err)
		}
		wait.NoError(s.T, 5*time.Minute, func() error { return s.metadataOnSSDs(3) })
		s.wantAll()
	})
}

func TestFullSSDsStopOnlyTheirOwnClass(t *testing.T) {
	onMixedStore(t, "abcdxyz", func(s *mixedStore) {
		s.assign("hdd,STANDARD=ssd")
		s.awaitRewrite()
		data := s.noise(1 << 20)
		for i := 0; len(data) > 1<<15; i++ {
			time.Sleep(time.Second) // drives report their space once a second
			switch key, err := fmt.Sprint(i), s.b.Put(s.Context(), fmt.Sprint(i), data); {
			case errs.Is(err, errs.DriveFull):
				data = data[:len(data)/2]
			case err != nil:
				s.Fatal(err)
			default:
				s.want[key] = data
				s.wantOn("ssd", key)
			}
		}
		s.awaitStatus("The medium of STANDARD is full", "'cairn media STANDARD=any'", "The store has no space for STANDARD", "or add ssd drives")
		s.putIn("other class", storage.StandardIA, s.noise(4<<20))
		if err := s.metadataOnSSDs(3); err != nil {
			s.Error(err)
		}
		if _, err := s.AssignMedia(s.Context(), status.MediaRequest{Assign: "ssd", Lower: true}); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "of the usable space") {
			s.Errorf("want a refusal because the data does not fit, got %v", err)
		}
		s.rules(moving("0", 1, storage.GlacierIR))
		s.waitClass(storage.GlacierIR, "0")
		s.assign("STANDARD=any")
		s.want["large"] = s.noise(8 << 20) // more than the rule has freed
		wait.NoError(s.T, time.Minute, func() error { return s.b.Put(s.Context(), "large", s.want["large"]) })
		s.wantAll()
	})
}

func TestSSDIsRetiredFromItsClass(t *testing.T) {
	onMixedStore(t, "abcdxyz", func(s *mixedStore) {
		s.assign("hdd,STANDARD=ssd")
		s.awaitRewrite()
		s.put("large", 1_500_000)
		s.put("small", 20_000)
		if _, err := s.Leave(s.Context(), status.RemovalTarget{Drive: letterDir('z')}, true, false); err != nil {
			s.Fatal(err)
		}
		s.awaitRewrite()
		s.awaitStatus("ssd: 2 drives", "The medium of STANDARD has too few drives", "Any two drives can fail.")
		s.without("xy", func(s *mixedStore) { s.wantAll() })
	})
}

func TestWrongLabelKeepsTheProtection(t *testing.T) {
	onMixedStore(t, "abcdxyz", func(s *mixedStore) {
		s.assign("hdd,STANDARD=ssd")
		s.put("large", 1_500_000)
		s.put("small", 20_000)
		if _, err := s.Protect(s.Context(), status.ProtectRequest{Level: "drives=3"}); err == nil || !strings.Contains(err.Error(), "too few drives have the label ssd") {
			s.Errorf("want a refusal of a level that three SSDs cannot give, got %v", err)
		}
		s.awaitRewrite()
		s.close()
		s.labels = map[rune]string{'z': "hdd"}
		s.start()
		s.awaitRewrite()
		s.awaitStatus("The medium of STANDARD has too few drives", "drive-z has the label hdd, but the system reports ssd", "Any two drives can fail.")
		s.without("xy", func(s *mixedStore) { s.wantAll() })
		s.close()
		s.labels = nil
		s.start()
		s.awaitRewrite()
		s.wantOn("ssd", "large", "small")
		s.wantAll()
	})
}

// addDrives restarts the store with more drives.
func (s *mixedStore) addDrives(label string, dirs ...string) {
	s.Helper()
	s.close()
	for _, dir := range dirs {
		if err := s.fs.MkdirAll(dir, 0o755); err != nil {
			s.Fatal(err)
		}
		s.extra = append(s.extra, config.DriveSpec{Path: dir, Label: label})
	}
	s.start()
}

func TestClassReturnsToItsMediumOnlyIfItFits(t *testing.T) {
	onMixedStore(t, "abcdxyz", func(s *mixedStore) {
		s.assign("hdd,STANDARD=ssd")
		s.put("first", 300_000)
		s.close()
		s.labels = map[rune]string{'z': "hdd"}
		s.start()
		s.awaitRewrite()
		for i := range 25 {
			s.put(fmt.Sprint("bulk/", i), 2<<20)
		}
		s.close()
		s.labels = nil
		s.start()
		time.Sleep(2 * time.Minute)
		s.awaitStatus("STANDARD on all drives instead of ssd", "has room for its data")
		s.put("new", 2<<20)
		if _, err := s.AssignMedia(s.Context(), status.MediaRequest{Assign: "STANDARD=ssd"}); !errs.Is(err, errs.Conflict) {
			s.Errorf("want a refusal because the data does not fit, got %v", err)
		}
		s.addDrives("ssd", letterDir('e'), letterDir('f'), letterDir('g'))
		s.awaitStatus("STANDARD on ssd")
		s.wantAll()
	})
}

func TestNewHardDisksLeaveAClassOnItsSSDs(t *testing.T) {
	onMixedStore(t, "abxy", func(s *mixedStore) {
		time.Sleep(time.Minute) // until the level suits the sizes of the drives
		s.assign("hdd,STANDARD=ssd")
		s.awaitRewrite()
		s.put("hot", 600_000)
		s.addDrives("", letterDir('c'), letterDir('d'))
		time.Sleep(2 * time.Minute)
		s.awaitRewrite()
		s.wantOn("ssd", "hot")
	})
}

func TestDirectoriesOnOneSSDGetOneVoter(t *testing.T) {
	onMixedStore(t, "abcde", func(s *mixedStore) {
		s.addDrives("meta", letterDir('x')+"1", letterDir('x')+"2", letterDir('x')+"3")
		time.Sleep(2 * time.Minute)
		if err := s.metadataOnSSDs(1); err != nil {
			s.Error(err)
		}
		s.awaitStatus("Any two drives can fail.")
	})
}

func TestRetirementKeepsLargeObjectsCodedAndSmallOnesCopied(t *testing.T) {
	for _, media := range []string{"any", "hdd,STANDARD=ssd"} {
		t.Run(media, func(t *testing.T) {
			onMixedStore(t, "abcdxyz", func(s *mixedStore) {
				s.assign(media)
				time.Sleep(time.Minute) // until the groups for unequal drives exist
				s.awaitRewrite()
				for i := range 20 {
					s.put(fmt.Sprint("large", i), 600_000)
					s.put(fmt.Sprint("small", i), 20_000)
				}
				if _, err := s.Leave(s.Context(), status.RemovalTarget{Drive: letterDir('z')}, true, false); err != nil {
					s.Fatal(err)
				}
				s.awaitRewrite()
				copied := map[string]int{}
				for key := range s.want {
					if s.row(key).GetData().GetChunks()[0].K == 1 {
						copied[key[:5]]++
					}
				}
				if copied["large"] > 2 || copied["small"] != 20 { // a few copies use the space that the codes leave
					s.Errorf("of 20 objects each, these are copied: %v", copied)
				}
			})
		})
	}
}

func TestIntelligentTieringMovesBetweenMedia(t *testing.T) {
	onMixedStore(t, "abcdxyz", func(s *mixedStore) {
		awaitTier := func(want metapb.Tiering_Tier) {
			wait.Until(s.T, 40*tierDay, "the object changes its tier", func() bool {
				time.Sleep(tierDay / 2)
				return s.row("key").GetTiering().GetTier() == want
			})
		}
		s.assign("hdd,STANDARD=ssd")
		s.close()
		s.day = tierDay
		s.start()
		s.awaitRewrite()
		s.putTiered("key", 300_000)
		s.wantOn("ssd", "key")
		awaitTier(infrequent)
		s.wantOn("hdd", "key")
		s.read("key")
		awaitTier(frequent)
		s.wantOn("ssd", "key")
		s.wantAll()
	})
}

func TestUploadsKeepRedundancyWhileTheirMediumIsDown(t *testing.T) {
	onMixedStore(t, "abcdefghxyz", func(s *mixedStore) {
		s.addDrives("meta", letterDir('m'), letterDir('n'), letterDir('o'))
		s.assign("hdd,STANDARD=ssd")
		s.awaitRewrite()
		wait.NoError(s.T, 5*time.Minute, func() error { return s.metadataOnSSDs(5) })
		for _, down := range []string{"xy", "xyz"} {
			s.close() // a database that fails while it is open would never leave the bubble
			var repairs []func()
			for _, letter := range down {
				repairs = append(repairs, s.fs.Inject(memfs.Fault{Path: letterDir(letter), Err: syscall.EIO}))
			}
			s.start()
			s.awaitStatus("/mnt/drive-x", "/mnt/drive-y")
			time.Sleep(30 * time.Second)
			keys := []string{down + "/large", down + "/small"}
			for i, size := range []int{1_500_000, 20_000} {
				s.put(keys[i], size)
				if ref := s.row(keys[i]).GetData().GetChunks()[0]; ref.Missing != 0 || ref.M < 2 {
					s.Errorf("%s is stored as %d+%d without shards %b, want all shards of a code that survives two failures", keys[i], ref.K, ref.M, ref.Missing)
				}
			}
			s.close()
			for _, repair := range repairs {
				repair()
			}
			s.start()
			time.Sleep(time.Minute)
			s.awaitRewrite()
			s.wantOn("ssd", keys...)
			s.wantAll()
		}
	})
}
