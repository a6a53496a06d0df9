//go:build integration

package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/net/netsim"
	"cairn/server/core"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// fault is something that goes wrong on an ordinary day.
type fault struct {
	name    string
	layouts []hardware
	before  func(*machine) // the first start of each machine
	inflict func(*faultyStore)
	// remedies do what the warning says, by a part of its text. Each one begins with the same fault.
	remedies map[string]func(*faultyStore)
	noS3     bool // the test's client cannot talk to the store
	// needsPeers says that cairn finds the fault by comparing a drive with several others.
	needsPeers bool
}

// hardware is the machines and drives of a store. The name of a node begins with its zone.
type hardware struct {
	name   string
	nodes  []string
	drives int // of each machine

	setup   *setup // replaces nodes and drives; may be nil
	failing int    // index of the disk of setup that has the fault
}

// mounts makes some directories file systems of their own.
type mounts struct {
	*memfs.Mem
	points    []string
	failing   string       // the point of the disk that has the fault
	bytes     int64        // of each disk
	unmounted atomic.Bool  // failing is a directory of the root file system
	taken     atomic.Int64 // bytes that other programs have stored on failing
}

// newMounts returns the disks /mnt/disk1 to /mnt/disk9.
func newMounts(fs *memfs.Mem, bytes int64) *mounts {
	m := &mounts{Mem: fs, failing: disk1, bytes: bytes}
	for n := range 9 {
		m.points = append(m.points, fmt.Sprint("/mnt/disk", n+1))
	}
	return m
}

// diskOf returns the index of the disk with a path, or -1. An open drive uses an alias: see memfs.Mem.Pin.
func (m *mounts) diskOf(name string) int {
	name = strings.ReplaceAll(name, "\x00", "/") + "/"
	return slices.IndexFunc(m.points, func(point string) bool { return strings.Contains(name, point+"/") })
}

// StatID implements vfsx.FS. It changes only directories, because the ID of a file is compared with that of an open one.
func (m *mounts) StatID(name string) (vfsx.FileID, error) {
	id, err := m.Mem.StatID(name)
	if i := m.diskOf(name); err == nil && i >= 0 && (m.points[i] != m.failing || !m.unmounted.Load()) && m.isDir(name) {
		id.Dev = uint64('1' + i)
	}
	return id, err
}

func (m *mounts) isDir(name string) bool {
	info, err := m.Mem.Stat(name)
	return err == nil && info.IsDir()
}

// GetDiskUsage implements vfsx.FS.
func (m *mounts) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	i := m.diskOf(name)
	if i < 0 {
		return m.Mem.GetDiskUsage(name)
	}
	used := m.UsedBelow(m.points[i])
	if m.points[i] == m.failing {
		used += m.taken.Load()
	}
	return vfs.DiskUsage{TotalBytes: uint64(m.bytes), UsedBytes: uint64(used), AvailBytes: uint64(max(0, m.bytes-used))}, nil
}

// disk1 is the drive that fails on the machine victim, unless the store has a shipped setup.
const disk1 = "/mnt/disk1"

// ordinaryFaults returns the table of faults. oneDisk and twoDisks are further layouts: see shippedLayouts.
func ordinaryFaults(oneDisk, twoDisks []hardware) []fault {
	one, three := hardware{name: "one drive", drives: 1}, hardware{name: "three drives", drives: 3}
	cluster := hardware{name: "three nodes", nodes: []string{"a1", "b1", "c1"}, drives: 2}
	zones := hardware{name: "four nodes", nodes: []string{"a1", "b1", "b2", "c1"}, drives: 1}
	all := slices.Concat(driveFaults(one, three, cluster), nodeFaults(cluster, zones), serviceFaults(one, cluster))
	for i, f := range all {
		has := func(l hardware) bool {
			return slices.ContainsFunc(f.layouts, func(o hardware) bool { return o.name == l.name })
		}
		if has(one) {
			all[i].layouts = slices.Concat(f.layouts, oneDisk, twoDisks)
		} else if has(three) && !f.needsPeers {
			all[i].layouts = slices.Concat(f.layouts, twoDisks)
		}
	}
	return all
}

type remedies = map[string]func(*faultyStore)

func driveFaults(one, three, cluster hardware) []fault {
	all := []hardware{one, three, cluster}
	inject := func(f memfs.Fault) func(*faultyStore) {
		return func(s *faultyStore) {
			f.Path = s.disks.failing + "/"
			s.cure = s.victim.fs.Inject(f)
		}
	}
	cure := func(s *faultyStore) { s.cure() }
	emptyDisk := func(s *faultyStore) {
		s.must(s.victim.fs.Rename(s.disks.failing, "/old"))
		s.cure()
		s.must(s.victim.fs.MkdirAll(s.disks.failing, 0o755))
	}
	unmount := func(s *faultyStore) {
		s.disks.unmounted.Store(true)
		s.must(s.victim.fs.Rename(s.disks.failing, "/away"))
		s.must(s.victim.fs.MkdirAll(s.disks.failing, 0o755))
	}
	remount := func(s *faultyStore) {
		s.must(s.victim.fs.RemoveTree(s.disks.failing))
		s.must(s.victim.fs.Rename("/away", s.disks.failing))
		s.disks.unmounted.Store(false)
	}
	createDirectory := func(s *faultyStore) {
		s.disks.unmounted.Store(false)
		for _, d := range s.status().Drives {
			s.must(s.victim.fs.MkdirAll(d.Path, 0o755))
		}
	}
	return []fault{{
		name: "a drive is dead", layouts: all, inflict: inject(memfs.Fault{Err: syscall.EIO}),
		remedies: remedies{"Check its cable": cure, "mount an empty disk": emptyDisk},
	}, {
		name: "a drive hangs", layouts: []hardware{three, cluster}, inflict: freeze,
		remedies: remedies{"Check its cable": cure, "mount an empty disk": emptyDisk},
	}, {
		name: "a drive is read-only", layouts: []hardware{one, {name: "two drives", drives: 2}, three, cluster},
		inflict:  inject(memfs.Fault{Ops: memfs.OpMutate | memfs.OpLock, Err: syscall.EROFS}),
		remedies: remedies{"mount it for writing": cure, "mount an empty disk": emptyDisk},
	}, {
		name: "a drive is not mounted", layouts: all, inflict: unmount,
		remedies: remedies{"Mount its disk": remount, "an empty one": func(s *faultyStore) { s.disks.unmounted.Store(false) },
			"Mount or reconnect": remount, "create an empty directory": createDirectory},
	}, {
		name: "the wrong disk is mounted", layouts: []hardware{three, cluster}, inflict: func(s *faultyStore) {
			s.must(s.victim.fs.Rename(s.disks.failing, "/away"))
			s.must(s.victim.fs.MkdirAll(s.disks.failing+"/holiday", 0o755))
		},
		remedies: remedies{"Mount the right disk": remount, "cairn drive replace": (*faultyStore).runStep,
			"Mount or reconnect": remount, "create an empty directory": createDirectory},
	}, {
		name: "a drive is slow", layouts: []hardware{three, cluster}, needsPeers: true, inflict: func(s *faultyStore) {
			for _, m := range s.nodes { // cairn judges a drive by its probes, while clients use it
				m.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/probe", Delay: time.Millisecond})
			}
			s.cure = s.victim.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: disk1 + "/probe", Delay: 200 * time.Millisecond})
			for range 30 {
				s.store(2)
				time.Sleep(time.Second)
			}
		},
		remedies: remedies{"Check its cable": cure, "cairn drive retire": func(s *faultyStore) {
			s.runStep()
			s.until("the drive is retired", func() bool { return strings.Contains(s.do("cairn status"), "was retired") })
			s.victim.halt()
			s.victim.setting("drives", strings.Replace(s.layout.driveSetting(), "{path: "+disk1+"}, ", "", 1))
			s.victim.start()
		}},
	}, {
		name: "other files fill a drive", layouts: all, inflict: func(s *faultyStore) { s.disks.taken.Store(s.disks.bytes - 100<<20) },
		remedies: remedies{"Delete them": func(s *faultyStore) { s.disks.taken.Store(0) }},
	}, {
		name: "a drive is at its quota", layouts: []hardware{one, cluster}, inflict: reachQuota, before: keepBallast,
		remedies: remedies{"Raise the quota": cure},
	}, {
		name: "old versions fill the store", layouts: []hardware{one}, inflict: fillWithOldVersions,
		remedies: remedies{"lifecycle rule": func(s *faultyStore) {
			s.send("PUT", "/backups?lifecycle", "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>"+
				"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>")
			s.halt()
			s.setting("lifecycle-day", "1m")
			s.start()
		}, "--version-id": func(s *faultyStore) {
			listing, err := s.s3("GET", "/backups?versions", nil)
			s.must(err)
			for _, id := range regexp.MustCompile(`<VersionId>[^<]+</VersionId>`).FindAllString(string(listing), -1) {
				s.send("POST", "/backups?delete", "<Delete><Object><Key>daily</Key>"+id+"</Object></Delete>")
			}
		}},
	}}
}

// freeze makes all writes to the failing disk wait, like fsfreeze.
func freeze(s *faultyStore) {
	thawed := make(chan struct{})
	s.victim.fs.SetHook(func(op memfs.Op, path string) error {
		if op&memfs.OpMutate != 0 && strings.HasPrefix(path, s.disks.failing+"/") {
			<-thawed
		}
		return nil
	})
	s.cure = func() { close(thawed) }
}

// keepBallast gives the drives of a machine the file with which real ones survive a quota.
func keepBallast(m *machine) {
	others := m.env
	m.env = func(e *core.Env) {
		others(e)
		e.BallastBytesMax = 4 << 20
	}
}

// reachQuota keeps the failing disk from growing, although statfs shows plenty of space.
func reachQuota(s *faultyStore) {
	fs := s.victim.fs
	quota := fs.UsedBelow(s.disks.failing)
	fs.SetHook(func(op memfs.Op, path string) error {
		if op&(memfs.OpWrite|memfs.OpCreate) != 0 && strings.HasPrefix(path, s.disks.failing+"/") && fs.UsedBelow(s.disks.failing) >= quota {
			return syscall.EDQUOT
		}
		return nil
	})
	s.cure = func() { fs.SetHook(nil) }
}

// fillWithOldVersions fills a bucket with versioning, and deletes its objects.
func fillWithOldVersions(s *faultyStore) {
	s.halt()
	s.disks.bytes = 200 << 20
	s.setting("reserve", "176MiB")
	s.start()
	s.send("PUT", "/backups", "")
	s.send("PUT", "/backups?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	s.until("the store is full", func() bool {
		_, err := s.s3("PUT", "/backups/daily", make([]byte, 512<<10))
		return err != nil && s.status().Space.Full
	})
	s.send("DELETE", "/backups/daily", "")
}

func nodeFaults(cluster, zones hardware) []fault {
	stop := func(names ...string) func(*faultyStore) {
		return func(s *faultyStore) {
			for _, name := range names {
				s.nodes[name].halt()
			}
		}
	}
	start := func(s *faultyStore) {
		for _, m := range s.nodes {
			if m.stop == nil {
				m.launch()
			}
		}
	}
	reinstall := func(s *faultyStore) {
		for name, m := range s.nodes {
			if m.stop == nil {
				s.addMachine(name).launch()
			}
		}
	}
	restartWith := func(m *machine, key, value string) {
		m.halt()
		m.setting(key, value)
		m.launch()
	}
	rules := func(all ...netsim.Rule) func(*faultyStore) {
		return func(s *faultyStore) { s.must(s.sim.Set(netsim.Rules{Rules: all})) }
	}
	return []fault{{
		name: "a node is off", layouts: []hardware{cluster}, inflict: stop("b1"),
		remedies: remedies{"Start it": start, "an empty machine": reinstall},
	}, {
		name: "a node has moved", layouts: []hardware{cluster},
		inflict:  func(s *faultyStore) { restartWith(s.victim, "cluster-listen", "b1:9102") },
		remedies: remedies{"--cluster-advertise": func(s *faultyStore) { restartWith(s.victim, "cluster-advertise", "b1:9102") }},
	}, {
		name: "a node is behind a firewall", layouts: []hardware{cluster}, inflict: rules(netsim.Rule{To: "node:b1", Firewall: true}),
		remedies: remedies{"Check firewalls": rules()},
	}, {
		name: "a zone is lost", layouts: []hardware{zones}, inflict: stop("b1", "b2"),
		remedies: remedies{"Start them": start, "empty machines": reinstall},
	}, {
		name: "the majority is lost", layouts: []hardware{cluster}, inflict: stop("b1", "c1"), remedies: remedies{"Start them": start},
	}, {
		name: "a clock is wrong", layouts: []hardware{cluster}, inflict: func(s *faultyStore) { s.victim.ahead.Store(int64(time.Hour)) },
		remedies: remedies{"Correct the clock": func(s *faultyStore) { s.victim.ahead.Store(0) }},
	}}
}

func serviceFaults(one, cluster hardware) []fault {
	const certificateLife = 31*24*time.Hour + time.Hour // a warning begins 30 days before the end
	receiver := func(away bool) func(*faultyStore) {
		return func(s *faultyStore) {
			for _, m := range s.nodes {
				m.away.Store(away)
			}
		}
	}
	return []fault{{
		name: "a certificate has expired", layouts: []hardware{one, cluster}, noS3: true,
		before: func(m *machine) { m.writeCertificate(certificateLife) }, inflict: func(s *faultyStore) {
			for _, m := range s.nodes {
				m.writeCertificate(time.Minute)
			}
			time.Sleep(2 * time.Minute)
		},
		remedies: remedies{"Write a new one": func(s *faultyStore) {
			for _, m := range s.nodes {
				m.writeCertificate(certificateLife)
			}
		}},
	}, {
		name: "an event target fails", layouts: []hardware{one, cluster}, inflict: func(s *faultyStore) {
			s.do("cairn events target add hooks webhook --set url=https://hooks.example.com/s3")
			s.send("PUT", "/photos?notification", "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:hooks"+
				"</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>")
			receiver(true)(s)
			s.send("PUT", "/photos/cat.jpg", "")
		},
		remedies: remedies{"Repair the receiver": receiver(false)},
	}}
}

// writeCertificate gives the machine a new certificate for S3.
func (m *machine) writeCertificate(life time.Duration) {
	m.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	m.must(err)
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Truncate(time.Minute).Add(life)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	m.must(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	m.must(err)
	for name, block := range map[string]*pem.Block{
		"tls-cert": {Type: "CERTIFICATE", Bytes: cert}, "tls-key": {Type: "PRIVATE KEY", Bytes: key},
	} {
		m.must(os.WriteFile(m.file+"."+name, pem.EncodeToMemory(block), 0o600))
		m.setting(name, m.file+"."+name)
	}
}
