//go:build integration

package integration

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// startFaults returns the states in which a start can find a disk. Each function returns the end of its fault.
func startFaults() map[string]func(*faultyStore) (cure func()) {
	inject := func(s *faultyStore, ops memfs.Op, err error) func() {
		return s.fs.Inject(memfs.Fault{Path: s.disks.failing + "/", Ops: ops, Err: err})
	}
	return map[string]func(*faultyStore) func(){
		"read-only": func(s *faultyStore) func() { return inject(s, memfs.OpMutate|memfs.OpLock, syscall.EROFS) },
		"dead":      func(s *faultyStore) func() { return inject(s, memfs.OpAny|memfs.OpLock, syscall.EIO) },
		"unmounted without permission": func(s *faultyStore) func() {
			s.unmount()
			return inject(s, memfs.OpMutate|memfs.OpLock, syscall.EACCES)
		},
	}
}

// TestStartSurvivesEitherOfTwoDisks starts each shipped setup with a broken disk, and then replaces that disk.
func TestStartSurvivesEitherOfTwoDisks(t *testing.T) {
	tier.Integration(t)
	_, layouts := shippedLayouts(t)
	for _, l := range layouts {
		for name, inflict := range startFaults() {
			t.Run(dashed(l.name+" "+name), func(t *testing.T) {
				withStore(t, l, func(s *faultyStore) {
					s.halt()
					cure := inflict(s)
					recovered := s.startWithAtMostOneCommand()
					s.wantFilled()
					s.store(2)
					s.halt() // the next stand-in knows nothing of this one, or of a recovery
					s.wantNoStandIn()
					s.start()
					s.wantFilled()
					if out := s.do("cairn status"); strings.Contains(out, "and restart the server") != (l.failing == 0) {
						s.Errorf("want a warning about the data directory only if its disk has failed, got:\n%s", out)
					}
					s.halt()
					cure()
					s.disks.unmounted.Store(false)
					s.mountEmptyDisk()
					s.start()
					if recovered {
						s.until("the data is healthy", func() bool { return strings.Contains(s.do("cairn status"), " healthy") })
						s.await("cairn salvage release")
					}
					s.wantHealthy("the replacement of the disk")
					s.wantNoStandIn()
				})
			})
		}
	}
}

func TestStartWithoutTheMountOfTheDataDirectoryWritesNothingThere(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two", "/three"), func(s *faultyStore) {
		s.halt()
		s.unmount()
		s.start()
		time.Sleep(time.Minute)
		s.wantFilled()
		s.wantEmptyMountPoint()
		if out := s.do("cairn status"); !strings.Contains(out, "run 'cairn restore keys'") {
			s.Errorf("want advice for a mount that is gone on purpose, got:\n%s", out)
		}
		s.remount()
		s.until("the status asks for a restart", func() bool { return strings.Contains(s.do("cairn status"), "works again") })
		s.halt()
		s.start()
		s.wantHealthy("the mount")
		s.wantNoStandIn()
	})
}

func TestWaitingStartContinuesWhenTheDiskOfTheDataDirectoryIsMounted(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two"), func(s *faultyStore) {
		s.halt()
		s.unmount()
		s.launch()
		if s.awaitCommand() == "" {
			s.Fatalf("want the start to wait:\n%s", s.log)
		}
		s.wantEmptyMountPoint()
		s.remount()
		s.serving()
		s.wantHealthy("the mount")
		s.wantNoStandIn()
	})
}

func TestDataDirectoryReturnsOnADiskThatIsExchangedUnderTheServer(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two"), func(s *faultyStore) {
		s.halt()
		s.start()
		time.Sleep(time.Minute)
		s.unmount()
		time.Sleep(time.Minute)
		s.wantEmptyMountPoint()
		s.must(s.fs.MkdirAll(s.disks.failing+"/holiday", 0o755))
		s.disks.unmounted.Store(false)
		time.Sleep(time.Minute)
		s.must(s.fs.Remove(s.disks.failing + "/holiday"))
		s.wantEmptyMountPoint() // the wrong disk has got no keys
		s.wantHealthy("the exchange")
		names, err := s.fs.List(s.dir)
		s.must(err)
		for _, name := range []string{"cairn.lock", "drives.json", "identities.key", "metadata.key", "metadata.keys"} {
			if !slices.Contains(names, name) {
				s.Errorf("the new data directory has %v, want %s", names, name)
			}
		}
	})
}

func TestStandInAcknowledgesNoRequestThatTheTrailMustRecord(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two", "/three"), func(s *faultyStore) {
		s.do("cairn audit start --file")
		s.halt()
		s.unmount()
		s.launch()
		time.Sleep(time.Minute)
		if _, ready := s.run("cairn health"); !strings.Contains(ready, "cannot be recorded") {
			s.Errorf("got %q before the first request, want the node not to be ready", ready)
		}
		if _, err := s.s3("PUT", "/photos/unrecorded", []byte("x")); err == nil {
			s.Errorf("a request has succeeded without a durable record")
		}
		if out, _ := s.run("cairn audit status"); !strings.Contains(out, "nothing is mounted at") {
			s.Errorf("want the cause in the status of the trail, got:\n%s", out)
		}
		s.do("cairn audit stop")
		time.Sleep(time.Minute)
		s.wantFilled()
		if _, err := s.s3("GET", "/photos/unrecorded", nil); err == nil {
			s.Errorf("the rejected request has taken effect")
		}
	})
}

func TestStartWithoutMemoryForAStandInNamesTheStep(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two", "/three"), func(s *faultyStore) {
		s.halt()
		s.unmount()
		s.must(s.fs.RemoveTree(controller.MemoryDir))
		if said := s.refusal(); !strings.Contains(said, "Mount its disk") {
			s.Errorf("got %q, want the advice to mount the disk", said)
		}
		s.wantEmptyMountPoint()
	})
}

func TestDataDirectoryOfAnotherStoreIsNeitherTakenNorCopied(t *testing.T) {
	withStore(t, dataDirBesideADrive("/one", "/two", "/three"), func(s *faultyStore) {
		read := func(path string) []byte {
			f, err := s.fs.Open(path)
			s.must(err)
			defer f.Close()
			b, err := io.ReadAll(f)
			s.must(err)
			return b
		}
		time.Sleep(time.Minute)
		s.unmount()
		time.Sleep(time.Minute)
		isCopied := func() bool {
			cfg := config.Config{DataDir: s.dir}
			for _, disk := range s.disks.points {
				cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: disk + "/a"})
			}
			keys, _ := escrow.CredentialsOfDrives(s.fs, &cfg)
			return keys.AccessKey == "OTHER"
		}
		registry := []byte(`{"format": 1, "store_id": "another"}`)
		s.must(s.fs.MkdirAll(s.dir, 0o700))
		s.must(vfsx.ReplaceFile(s.fs, s.dir+"/drives.json", registry))
		s.must(vfsx.ReplaceFile(s.fs, s.dir+"/credentials.json", []byte(`{"format": 1, "access_key": "OTHER", "secret_key": "other"}`)))
		s.disks.unmounted.Store(false)
		time.Sleep(time.Minute)
		if got := read(s.dir + "/drives.json"); !bytes.Equal(got, registry) {
			s.Errorf("the other store's drives.json has become %s", got)
		}
		if isCopied() {
			s.Errorf("the drives have the other store's root credentials")
		}
		s.must(s.fs.Remove(s.dir + "/drives.json"))
		s.until("the credentials of a directory without a store are copied", isCopied)
	})
}

// dataDirBesideADrive returns disks with one drive each. The first one also has the data directory.
func dataDirBesideADrive(disks ...string) hardware {
	own := &setup{disks: disks, dataDir: disks[0] + "/data"}
	for _, disk := range disks {
		own.dirs, own.drives = append(own.dirs, disk+"/a"), append(own.drives, disk+"/a")
	}
	return hardware{setup: own}
}

// startWithAtMostOneCommand reports whether the start has needed a recovery.
func (s *faultyStore) startWithAtMostOneCommand() bool {
	s.launch()
	command := s.awaitCommand()
	if command != "" {
		s.do(command)
	}
	s.serving()
	return command != ""
}

// awaitCommand returns the command that a waiting start names, or "" if the server is ready.
func (s *faultyStore) awaitCommand() (command string) {
	s.until("the start ends or names a command", func() bool {
		_, reason := s.run("cairn health")
		_, command, _ = strings.Cut(reason, "To give up that drive, run '")
		command, _, _ = strings.Cut(command, "'")
		return reason == "" || command != "" || s.hasEnded()
	})
	if s.hasEnded() {
		s.Fatalf("the server has ended, want it to serve or wait:\n%s", s.log)
	}
	return strings.TrimSpace(command)
}

func (s *faultyStore) unmount() {
	s.disks.unmounted.Store(true)
	s.must(s.fs.Rename(s.disks.failing, "/away"))
	s.must(s.fs.MkdirAll(s.disks.failing, 0o755))
}

func (s *faultyStore) remount() {
	s.must(s.fs.RemoveTree(s.disks.failing))
	s.must(s.fs.Rename("/away", s.disks.failing))
	s.disks.unmounted.Store(false)
}

func (s *faultyStore) wantEmptyMountPoint() {
	s.Helper()
	if names, err := s.fs.List(s.disks.failing); err != nil || len(names) > 0 {
		s.Errorf("the bare mount point has %v (%v), want nothing", names, err)
	}
}

func (s *faultyStore) wantNoStandIn() {
	s.Helper()
	if names, err := s.fs.List(controller.MemoryDir); err != nil || len(names) > 0 {
		s.Errorf("%s has %v (%v), want no stand-in", controller.MemoryDir, names, err)
	}
}
