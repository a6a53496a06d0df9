//go:build integration

package integration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/repair"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/standby"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const (
	// restDay is a day in most of these tests. The spin-up and drive.RestAfter keep their real lengths.
	restDay      = 12 * time.Minute
	standbyTimer = 30 * time.Second
	spinUp       = 8 * time.Second
	neverWakes   = 100 * 24 * time.Hour
)

// sleepyStore is a store whose hard disks stop.
type sleepyStore struct {
	*mixedStore
	motors map[string]*standby.Disk // by directory
}

// archiveLetters are four cold drives, and three SSDs for everything else.
const archiveLetters = "abcdxyz"

// spareSSDLetters are two more SSDs than the metadata needs.
const spareSSDLetters = "vw"

func onSleepyStore(t *testing.T, letters string, day time.Duration, format topology.Format, test func(*sleepyStore)) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &sleepyStore{mixedStore: &mixedStore{store: newStore(t), letters: letters, labels: map[rune]string{}}}
		s.day, s.tune = day, func(t *core.Tuning) {
			t.Controller.Voters, t.Controller.Format, t.Controller.FinalizeAfter = 3, format, -1
			t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout, t.ScrubEvery = 0, 0, repair.ScrubPassDays*day
		}
		hasArchive := strings.HasPrefix(letters, archiveLetters)
		for _, letter := range letters {
			testkit.Must(t, vfsx.MakeDir(s.fs, letterDir(letter)))
			if strings.ContainsRune(spareSSDLetters, letter) {
				s.labels[letter] = topology.SSDLabel
			} else if hasArchive && letter < 'x' {
				s.labels[letter] = topology.ColdLabel
			}
		}
		s.powerOn()
		t.Cleanup(func() {
			s.fs.SetHook(nil)
			if s.Core != nil {
				s.close()
			}
			time.Sleep(neverWakes) // the calls that hang must end in the bubble
		})
		if hasArchive {
			wait.NoError(t, time.Minute, func() error {
				_, err := s.AssignMedia(t.Context(), status.MediaRequest{Assign: "ssd,GLACIER=hdd", Lower: true})
				return err
			})
			s.awaitRewrite()
		}
		test(s)
	})
}

// setMountTable changes what Linux shows of the mounts. cairn only compares the text.
func (s *sleepyStore) setMountTable(text string) {
	testkit.Must(s.T, vfsx.MakeDir(s.fs, "/proc/self"))
	f, err := s.fs.Create("/proc/self/mountinfo", "")
	testkit.Must(s.T, err)
	defer f.Close()
	_, err = f.Write([]byte(text))
	testkit.Must(s.T, err)
}

func (s *sleepyStore) powerOn() {
	s.setMountTable("boot")
	s.motors = map[string]*standby.Disk{}
	for _, letter := range strings.TrimRight(s.letters, ssdLetters+spareSSDLetters) {
		s.motors[letterDir(letter)] = standby.New(max(standbyTimer, s.day/72), spinUp)
	}
	attachMotors(s.fs, s.motors)
	s.start()
}

func attachMotors(fs *memfs.Mem, motors map[string]*standby.Disk) {
	fs.SetHook(func(op memfs.Op, path string) error {
		for dir, m := range motors {
			if strings.HasPrefix(path, dir) {
				m.Access(op, path)
			}
		}
		return nil
	})
}

// awaitStandby waits until all hard disks have stopped, and resets their counts.
func (s *sleepyStore) awaitStandby() {
	s.Helper()
	if !wait.Poll(max(restDay, s.day/24), time.Second, func() bool {
		for _, m := range s.motors {
			if !m.Stopped() {
				return false
			}
		}
		return true
	}) {
		s.Fatalf("want all hard disks stopped:%s", s.describe())
	}
	for _, m := range s.motors {
		m.Take()
	}
}

func (s *sleepyStore) describe() (text string) {
	for dir, m := range s.motors {
		text += fmt.Sprintf("\n%s: %+v", dir, m.Take())
	}
	for _, d := range s.Status(s.Context()).Drives {
		text += fmt.Sprintf("\n%s: %+v %s", d.Path, d.Rest, d.Trouble)
	}
	return text
}

// sleepUntil waits for the next time at which this part of a day has passed.
func (s *sleepyStore) sleepUntil(part float64) {
	now := time.Duration(time.Now().UnixNano()) % s.day
	time.Sleep(cmp.Or((time.Duration(part*float64(s.day))-now+s.day)%s.day, s.day))
}

func (s *sleepyStore) wantNoCalls() {
	s.Helper()
	for dir, m := range s.motors {
		if c := m.Take(); c.Calls > 0 {
			s.Fatalf("want no call on %s, got %+v%s", dir, c, s.describe())
		}
	}
}

// fromStandby runs a request, without retries, when the disks have stopped.
func (s *sleepyStore) fromStandby(what string, limit time.Duration, request func()) {
	s.Helper()
	s.awaitStandby()
	began := time.Now()
	request()
	took := time.Since(began)
	if s.Logf("%s took %s", what, took); took > limit || took < time.Second {
		s.Errorf("%s took %s, want one spin-up, and at most %s%s", what, took, limit, s.describe())
	}
}

func (s *sleepyStore) wantRequestsToWaitOneSpinUp(class storage.StorageClass) {
	s.Helper()
	for _, longest := range []time.Duration{spinUp, 30 * time.Second} {
		takes := longest
		for _, m := range s.motors {
			m.SetSpinUp(takes)
			takes -= longest / 8
		}
		s.fromStandby("PUT", longest+time.Second, func() { s.putIn("key", class, s.noise(1_200_000)) })
		if missing := s.row("key").GetData().GetChunks()[0].Missing; missing != 0 {
			s.Errorf("the PUT has left the shards %b to a repair, want none", missing)
		}
		if class == storage.Glacier {
			s.restoreAll()
		}
		s.fromStandby("GET", longest+time.Second, s.wantAll)
	}
	for _, d := range s.Status(s.Context()).Drives {
		if d.Fails() || d.Slow {
			s.Errorf("want a healthy drive after spin-ups, got %+v", d)
		}
	}
}

func TestSpinUpOfArchivesFailsNoRequest(t *testing.T) {
	onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) { s.wantRequestsToWaitOneSpinUp(storage.Glacier) })
}

func TestSpinUpOfMetadataFailsNoRequest(t *testing.T) {
	for _, letters := range []string{"ab", "abcd"} {
		onSleepyStore(t, letters, 3*restDay, 0, func(s *sleepyStore) {
			s.wantRequestsToWaitOneSpinUp(storage.Standard)
			s.fromStandby("DELETE", 31*time.Second, func() { s.del("key") })
		})
	}
}

func TestSpinUpOnOtherNodesFailsNoRequest(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{
			Zones: 3, NodesPerZone: 1, Workers: true, Plaintext: true,
			Tune: func(t *core.Tuning) { t.Controller.PGsMax = 4 },
			Config: func(c *config.Config) {
				c.LifecycleDay, c.MetaVoters, c.RestoreTimeMax = 3*restDay, 3, time.Second
				c.Drives = []config.DriveSpec{
					{Path: letterDir('x'), Label: topology.SSDLabel}, {Path: letterDir('y'), Label: topology.SSDLabel},
					{Path: letterDir('a'), Label: topology.ColdLabel},
				}
			},
			Env: func(e *core.Env) { e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) } },
		})
		s := &sleepyStore{&mixedStore{store: newStore(t)}, map[string]*standby.Disk{}}
		for _, n := range c.Nodes {
			testkit.Must(t, cmp.Or(vfsx.MakeDir(n.FS(), letterDir('a')), vfsx.MakeDir(n.FS(), letterDir('x')), vfsx.MakeDir(n.FS(), letterDir('y'))))
			s.motors[string(n.Name)] = standby.New(standbyTimer, spinUp)
			attachMotors(n.FS(), map[string]*standby.Disk{letterDir('a'): s.motors[string(n.Name)]})
		}
		testkit.Must(t, cores.Start(t.Context(), c))
		defer func() {
			for _, n := range c.Nodes {
				n.FS().SetHook(nil)
			}
			testkit.Must(t, c.Close())
		}()
		s.Core, s.day = c.Nodes[0].Process().(cores.Node).Core, 3*restDay
		s.b = harness.Bucket{Core: s.Core, Name: cores.Bucket}
		s.put("first", 5000) // creates the master key, which wakes the drives for its own reason
		time.Sleep(30 * time.Second)
		wait.NoError(t, time.Minute, func() error {
			_, err := s.AssignMedia(t.Context(), status.MediaRequest{Assign: "STANDARD=ssd,STANDARD_IA=ssd,GLACIER=hdd", Lower: true})
			return err
		})
		s.awaitRewrite()
		s.wantRequestsToWaitOneSpinUp(storage.Glacier)
		s.awaitStatus("resting 3 drives")
		s.fromStandby("waking all drives", 31*time.Second, func() {
			if !s.Controller.WakeAllDrives(t.Context()) {
				t.Error("a wake has failed, want all to succeed")
			}
		})
		s.awaitStandby()
		s.motors[string(c.Nodes[2].Name)].SetSpinUp(storage.WakeTimeout + time.Second)
		if s.Controller.WakeAllDrives(t.Context()) {
			t.Error("all drives count as awake, want the one of another node to fail")
		}
	})
}

func TestRestOfIdleServerLastsUntilTheWindow(t *testing.T) {
	onSleepyStore(t, "abcd", 6*restDay, 0, func(s *sleepyStore) { s.wantOneSpinUpInAnIdleDay() })
}

func TestRestOfIdleServerLastsForARealDay(t *testing.T) {
	tier.Release(t)
	onSleepyStore(t, "abcd", 24*time.Hour, 0, func(s *sleepyStore) { s.wantOneSpinUpInAnIdleDay() })
}

func (s *sleepyStore) wantOneSpinUpInAnIdleDay() {
	s.put("kept", 300_000)
	s.put("deleted", 300_000)
	s.del("deleted")
	time.Sleep(max(7*time.Minute, s.day/24)) // the usage is recorded
	s.awaitStandby()
	s.awaitStatus("resting 4 drives, last checked")
	s.sleepUntil(0.99)
	s.wantNoCalls()
	s.sleepUntil(0.1)
	for dir, m := range s.motors {
		if c := m.Take(); c.SpinUps != 1 || !m.Stopped() {
			s.Errorf("%s: want one spin-up for the window, and standby after it, got %+v%s", dir, c, s.describe())
		}
	}
}

func TestRestOfArchivesPostponesDeletesAndMovesButNotKeys(t *testing.T) {
	onSleepyStore(t, archiveLetters, restDay, 0, func(s *sleepyStore) {
		s.putIn("deleted", storage.Glacier, s.noise(200_000))
		s.put("logs/a", 200_000)
		s.sleepUntil(0)
		s.sleepUntil(0.2)
		s.awaitStandby()
		s.del("deleted")
		s.rules(moving("logs/", 0, storage.Glacier))
		for range 20 {
			s.put("hot", 5000)
			time.Sleep(5 * time.Second)
		}
		s.sleepUntil(0.99)
		s.wantNoCalls()
		if left, _ := s.Garbage.Left(); left != 0 {
			s.Errorf("%d rows of garbage count as blocked, want none", left)
		}
		s.sleepUntil(0.1)
		s.wantClass("logs/a", storage.Glacier)
		if _, shards := s.coldDrive().Held(); shards > 1 {
			s.Errorf("a cold drive has %d shards after the window, want only that of the moved object", shards)
		}
		s.fromStandby("the rotation", spinUp+time.Second, func() { testkit.Must(s.T, s.RotateMetadataKeys()) })
	})
}

func (s *sleepyStore) coldDrive() *drive.Drive {
	all := s.Controller.Drives()
	return all[slices.IndexFunc(all, func(d *drive.Drive) bool { return d.Dir() == letterDir('a') })]
}

func (s *sleepyStore) wantDeadDiskReported() {
	s.Helper()
	st := s.Status(s.Context())
	if d := s.driveAt(letterDir('a')); !d.Fails() || !slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return strings.HasPrefix(c.Name, "drive") }) {
		s.Errorf("want an alarm for the dead disk, got %+v and %+v", d, st.Conditions)
	}
	if d := s.driveAt(letterDir('b')); d.Rest.Resting || !strings.Contains(d.Rest.Obstacle, "lacks a drive") {
		s.Errorf("want its partner awake, got %+v", d.Rest)
	}
}

func TestRestHidesNoUnmountedDisk(t *testing.T) {
	onSleepyStore(t, archiveLetters, 6*restDay, 0, func(s *sleepyStore) {
		s.putIn("a", storage.Glacier, s.noise(200_000))
		s.awaitStandby()
		s.setMountTable("an unrelated mount")
		time.Sleep(20 * time.Second)
		if !s.motors[letterDir('a')].Stopped() {
			s.Errorf("an unrelated mount has started the disk, want it stopped%s", s.describe())
		}
		testkit.Must(s.T, s.fs.Rename(letterDir('a'), "/unmounted"))
		s.setMountTable("without the disk")
		time.Sleep(45 * time.Second)
		s.wantDeadDiskReported()
	})
}

// The kernel may evict the inode of drive.json during a rest.
func TestSpinUpForACheckFailsNoDrive(t *testing.T) {
	onSleepyStore(t, archiveLetters, 6*restDay, 0, func(s *sleepyStore) {
		s.awaitStandby()
		dir := letterDir('a')
		s.motors[dir].SetSpinUp(30 * time.Second)
		s.fs.SetHook(func(_ memfs.Op, path string) error {
			if strings.HasPrefix(path, dir) {
				s.motors[dir].Access(memfs.OpRead, path)
			}
			return nil
		})
		s.setMountTable("an unrelated mount")
		for range 12 {
			time.Sleep(5 * time.Second)
			if d := s.driveAt(dir); d.Fails() {
				s.Fatalf("want a working drive, got %+v", d)
			}
		}
	})
}

func TestSpinUpThatNeverEndsFailsOnlyTheDrive(t *testing.T) {
	for letters, class := range map[string]storage.StorageClass{archiveLetters: storage.Glacier, "abcd": storage.Standard} {
		onSleepyStore(t, letters, 3*restDay, 0, func(s *sleepyStore) {
			if s.putIn("old", class, s.noise(1_200_000)); class == storage.Glacier {
				s.restoreAll()
			}
			s.awaitStandby()
			s.motors[letterDir('a')].SetSpinUp(neverWakes)
			s.fromStandby("GET", spinUp+time.Second, s.wantAll)
			s.putIn("new", class, s.noise(1_200_000))
			time.Sleep(10 * time.Second)
			s.wantDeadDiskReported()
			s.awaitStatus("Drive " + letterDir('a') + " has not responded since")
		})
	}
}

func TestRestWindowContinuesAfterAPowerCut(t *testing.T) {
	onSleepyStore(t, archiveLetters, restDay, 0, func(s *sleepyStore) {
		s.sleepUntil(0.5)
		keys := []string{"logs/a", "logs/b", "logs/c", "logs/d", "logs/e", "logs/f"}
		for _, key := range keys {
			s.put(key, 200_000)
		}
		s.rules(moving("logs/", 0, storage.Glacier))
		cure := s.fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "/extents/", Delay: 300 * time.Millisecond})
		s.sleepUntil(0)
		if !wait.Poll(time.Minute, 50*time.Millisecond, func() bool { _, n := s.coldDrive().Held(); return n > 1 }) {
			s.Fatal("want moves in the window")
		}
		image := s.fs.CrashClone(s.rnd.Uint64())
		cure()
		s.close()
		s.fs = image
		s.powerOn()
		s.sleepUntil(0.3)
		for _, key := range keys {
			s.wantClass(key, storage.Glacier)
		}
		s.awaitStandby()
		s.sleepUntil(0.99)
		s.wantNoCalls()
		s.restoreAll()
		s.wantAll()
	})
}

func TestSpinUpOfTheLastIntactShardIsAwaited(t *testing.T) {
	onSleepyStore(t, "abcd", 3*restDay, 0, func(s *sleepyStore) {
		s.awaitStandby() // after the first scrub
		s.put("key", 300_000)
		parity := s.row("key").GetData().GetChunks()[0].M
		for _, d := range s.Controller.Drives() {
			if d != s.coldDrive() && parity > 0 {
				s.rot(d, s.frames(d)[0], false)
				parity--
			}
		}
		s.motors[letterDir('a')].SetSpinUp(30 * time.Second)
		s.fromStandby("GET", 31*time.Second, s.wantAll)
	})
}

func TestSpinUpDelaysStopAndStart(t *testing.T) {
	onSleepyStore(t, "abc", 3*restDay, 0, func(s *sleepyStore) {
		s.put("key", 300_000)
		s.fromStandby("the stop", spinUp+time.Second, s.close)
		s.fromStandby("the start", time.Minute, s.start)
		s.wantAll()
	})
}

// A stop does not wake disks that are awake already, for example for downloads.
func TestArchiveDrivesRevealARollbackOfTheSSDsAfterAStop(t *testing.T) {
	for _, awake := range []bool{false, true} {
		t.Run(fmt.Sprint("awake=", awake), func(t *testing.T) {
			onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) {
				s.sleepUntil(0.2)
				s.awaitStandby()
				if awake {
					s.Controller.WakeDrives(s.Context(), storage.WakeClient)
					time.Sleep(5 * time.Second)
				}
				image := s.fs.KillClone()
				s.put("after the snapshot", 100)
				time.Sleep(5 * time.Second)
				s.close()
				s.Core = nil
				for _, letter := range ssdLetters {
					(&few{store: s.store}).revert(image, letterDir(letter))
				}
				ctx, cancel := context.WithTimeout(s.Context(), startPatience)
				defer cancel()
				c, err := harness.Open(ctx, s.options())
				if err == nil {
					s.Core = c
					s.Fatal("the store starts from its old images, want it to wait for a recovery")
				}
				if !strings.Contains(err.Error(), "cairn recover") {
					s.Errorf("the start returns %v, want it to name the recovery", err)
				}
			})
		})
	}
}

func TestStartWaitsForDisksThatSpinUpSlowly(t *testing.T) {
	for name, ops := range map[string]memfs.Op{"after a reboot": memfs.OpAny, "with a warm cache": memfs.OpMutate} {
		t.Run(name, func(t *testing.T) {
			onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) {
				s.close()
				awake := time.Now().Add(35 * time.Second)
				s.fs.SetHook(func(op memfs.Op, path string) error {
					for dir := range s.motors {
						if op&ops != 0 && strings.HasPrefix(path, dir) {
							time.Sleep(time.Until(awake))
						}
					}
					return nil
				})
				if s.start(); len(s.Controller.Drives()) != len(archiveLetters) {
					s.Errorf("the store serves with %d drives, want all", len(s.Controller.Drives()))
				}
			})
		})
	}
}

func TestRestBeginsWithAFlushOfTheIndex(t *testing.T) {
	onSleepyStore(t, "ab", 3*restDay, 0, func(s *sleepyStore) {
		files := func() []string {
			s.put("key", 5000)
			s.awaitStandby()
			names, err := s.fs.List(letterDir('a') + "/index")
			testkit.Must(s.T, err)
			return slices.Sorted(slices.Values(names))
		}
		if before, after := files(), files(); slices.Equal(before, after) {
			s.Errorf("want a new table in the index, got the same files: %v", after)
		}
	})
}

func TestRestDividesTheScrubIntoDailyPortions(t *testing.T) {
	onSleepyStore(t, "ab", restDay, 0, func(s *sleepyStore) {
		const size = 20 << 20
		s.put("key", size)
		s.close()
		usual := s.tune
		s.tune = func(t *core.Tuning) { usual(t); t.ScrubEvery = repair.ScrubPassDays * time.Second } // at most 4 MiB a day
		s.powerOn()
		s.Runner.Handle(s.Repair.Census.Name()).Pause() // it has the same period
		s.sleepUntil(0)
		s.sleepUntil(0.2)
		s.awaitStandby()
		first := s.Repair.Scrub.Stats().Bytes
		s.sleepUntil(0.99)
		s.wantNoCalls()
		s.sleepUntil(0.1)
		if second := s.Repair.Scrub.Stats().Bytes - first; first == 0 || second == 0 || second > size {
			s.Errorf("two windows have read %d and %d bytes, want a part of %d in each", first, second, 2*size)
		}
	})
}

func TestRestNeedsConsentInAnUpgradedStore(t *testing.T) {
	onSleepyStore(t, "abc", restDay, topology.Format4, func(s *sleepyStore) {
		time.Sleep(2 * time.Minute)
		if r := s.driveAt(letterDir('a')).Rest; r.Resting || len(r.Wakes) > 0 || !strings.Contains(r.Obstacle, "--drive-rest on") {
			s.Fatalf("want no rest, and the flag that allows it, got %+v", r)
		}
		s.close()
		s.rest = "on"
		s.powerOn()
		s.awaitStatus("resting 3 drives")
	})
}

func TestSixtyDaysWithRestingArchives(t *testing.T) {
	tier.Release(t)
	// A window with its spin-up and the standby timer takes 80 seconds, however long the day is.
	const days, length = 60, 15 * time.Minute
	onSleepyStore(t, archiveLetters, length, 0, func(s *sleepyStore) {
		s.rules(moving("logs/", 0, storage.Glacier))
		s.putIn("corrupt", storage.Glacier, s.noise(200_000))
		s.sleepUntil(0.5)
		s.rot(s.coldDrive(), s.frames(s.coldDrive())[0], false)
		s.awaitStandby()
		s.sleepUntil(0.7)
		s.awaitStandby()
		began, scrubs := time.Now(), map[time.Time]bool{}
		for day := range days {
			if s.put(fmt.Sprint("logs/", day), 140_000); day >= 5 {
				s.wantClass(fmt.Sprint("logs/", day-1), storage.Glacier)
				s.del(fmt.Sprint("logs/", day-5))
			}
			for range 48 {
				s.put("hot", 2000)
				time.Sleep(length / 48)
			}
			if ended := s.Repair.Scrub.Stats().PassEnded; ended.After(began) {
				scrubs[ended] = true
			}
		}
		for dir, m := range s.motors {
			c := m.Take()
			asleep := c.Asleep.Seconds() / time.Since(began).Seconds()
			if s.Logf("%s: %d spin-ups, asleep %.1f%%, %d scrubs", dir, c.SpinUps, 100*asleep, len(scrubs)); c.SpinUps != days || asleep < 0.9 {
				s.Errorf("%s: want one spin-up a day, and 90%% asleep: %+v", dir, s.driveAt(dir).Rest)
			}
		}
		if st := s.Repair.Scrub.Stats(); len(scrubs) < 2 || st.Healed != 1 {
			s.Errorf("want two complete scrubs and one repaired shard, got %d and %+v", len(scrubs), st)
		}
		s.wantClean()
		s.awaitStandby()
		s.motors[letterDir('a')].SetSpinUp(neverWakes)
		time.Sleep(length)
		s.wantDeadDiskReported()
	})
}
