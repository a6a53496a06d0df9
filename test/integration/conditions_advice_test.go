//go:build integration

package integration

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/pki"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// recommended finds the commands in a text. They are in quotes.
var recommended = regexp.MustCompile(`'(cairn [^']+)'`)

// advice returns the commands that a text recommends, each once.
func advice(text string) (commands []string) {
	for _, m := range recommended.FindAllStringSubmatch(text, -1) {
		if !slices.Contains(commands, m[1]) {
			commands = append(commands, m[1])
		}
	}
	return commands
}

// advised is a state that a text recommends a command for.
type advised struct {
	name     string
	settings []string       // of a single-node store
	nodes    []string       // of a cluster: a1 is in zone a
	before   func(*machine) // the first start
	// cause puts a running store with objects into the state.
	cause func(*advisedStore)
	id    string // of the condition that has the advice; "": text returns it
	text  func(*advisedStore) string
	rule  string              // the condition whose advice text returns, if only Prometheus can detect it
	fails bool                // the recommended command reports the problem with its exit code
	from  string              // a part of the text in the source, unless that is in the table of conditions
	says  string              // a part of the text that first or last follows
	other []string            // commands that the text recommends for another state
	words bool                // it recommends no command: last does what it says
	first func(*advisedStore) // does what the text asks for before the command
	last  func(*advisedStore) // does what it asks for afterwards
	lost  bool                // the state has lost objects, too
	fill  *strings.Replacer   // of placeholders in the command
}

// advisedStore is the store of a test, and the machine whose operator reads the text.
type advisedStore struct {
	*machine
	nodes map[string]*machine // of a cluster, by name
	said  string              // output of the recommended command
}

// export saves the keys, as docs/guides/encryption-keys.md describes it.
func (s *advisedStore) export() {
	s.Helper()
	out := s.do("cairn keys export keys.json")
	m := regexp.MustCompile(`passphrase  (\S+)`).FindStringSubmatch(out)
	if m == nil {
		s.Fatalf("want a passphrase in the output:\n%s", out)
	}
	s.must(os.WriteFile("passphrase.txt", []byte(m[1]), 0o600))
}

// goOn runs the command at the end of the plan of 'cairn recover'.
func (s *advisedStore) goOn() {
	s.Helper()
	_, command, found := strings.Cut(s.said, "To start the recovery: ")
	if !found {
		s.Fatalf("want the command that starts the recovery in:\n%s", s.said)
	}
	s.do(strings.TrimSpace(command))
}

// until waits until something is the case.
func (m *machine) until(what string, is func() bool) {
	m.Helper()
	if !wait.MetSlowly(2*time.Hour, commandPause, is) {
		m.Fatalf("%s: waited too long. %+v\n%s", what, m.status().Conditions, m.log)
	}
}

// spread waits until all drives are active, and the metadata survives the loss of any one of at least three zones.
func (m *machine) spread() {
	m.Helper()
	m.until("the metadata is in all zones", func() bool {
		s := m.status()
		for _, g := range s.Groups {
			voters := map[string]int{}
			for _, r := range g.Replicas {
				if r.Voter {
					voters[r.Zone]++
				}
				if 2*voters[r.Zone] >= g.Voters {
					return false
				}
			}
		}
		return !slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.State != "active" })
	})
}

// lineOf returns the first line that contains a word, or "".
func lineOf(text, word string) string {
	for line := range strings.Lines(text) {
		if strings.Contains(line, word) {
			return line
		}
	}
	return ""
}

// loseRow removes the rows of an object from one copy of the metadata.
func (s *advisedStore) loseRow(key string) {
	s.Helper()
	for _, zone := range []string{"a", "b", "c"} {
		fs, err := harness.Readable(s.fs, s.dir, []string{s.drive(zone, 1)})
		s.must(err)
		db, err := pebble.Open(s.drive(zone, 1)+"/state", &pebble.Options{FS: fs, Logger: quietLog{}})
		s.must(err)
		it, err := db.NewIter(nil)
		s.must(err)
		found := 0
		for it.First(); it.Valid(); it.Next() {
			if bytes.Contains(it.Key(), []byte(key)) {
				found++
				s.must(db.Delete(it.Key(), nil))
			}
		}
		s.must(it.Close())
		s.must(db.Flush())
		s.must(db.Close())
		if found > 0 {
			return
		}
	}
	s.Fatalf("no drive has a row of %s", key)
}

// quietLog discards Pebble's log.
type quietLog struct{}

func (quietLog) Infof(string, ...any)              {}
func (quietLog) Errorf(string, ...any)             {}
func (quietLog) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// rot damages the data on a drive, a byte in every 64 KiB.
func (s *advisedStore) rot(dir string) {
	s.Helper()
	names, err := s.fs.List(dir)
	s.must(err)
	for _, name := range names {
		file := path.Join(dir, name)
		info, err := s.fs.Stat(file)
		s.must(err)
		if info.IsDir() && name != "raftlog" && name != "state" && name != "index" {
			s.rot(file)
		}
		for off := int64(8 << 10); strings.HasSuffix(name, ".extent") && off < info.Size(); off += 64 << 10 {
			_ = s.fs.XorByte(file, off, 1) // holes contain none
		}
	}
}

// loseMajority removes three of the five drives with copies of the metadata. The data survives that.
func (s *advisedStore) loseMajority() {
	s.Helper()
	for _, dir := range []string{s.drive("b", 1), s.drive("b", 2), s.drive("c", 1)} {
		s.must(s.fs.RemoveTree(dir))
	}
}

// condition waits until status reports a condition, or no longer reports it.
func (m *machine) condition(id string, there bool) (found status.Condition) {
	m.Helper()
	var s status.Status
	if !wait.Met(time.Hour, func() bool {
		s = m.status()
		i := slices.IndexFunc(s.Conditions, func(c status.Condition) bool { return c.ID() == id })
		if i >= 0 && there {
			found = s.Conditions[i]
		}
		return i >= 0 == there
	}) {
		m.Fatalf("%s: want it reported: %v. Conditions: %+v\nWarnings: %s\n%s", id, there, s.Conditions, strings.Join(s.Warnings, "\n"), m.log)
	}
	return found
}

// exchange replaces a directory with a copy of one from another file system; nil: with an empty one.
func (m *machine) exchange(dir string, with *memfs.Mem, from string) {
	m.Helper()
	if _, err := m.fs.Stat(dir); err == nil {
		m.must(m.fs.RemoveTree(dir))
	}
	m.must(m.fs.MkdirAll(dir, 0o755))
	if with != nil {
		copyTree(m, with, from, m.fs, dir)
	}
}

func copyTree(m *machine, from *memfs.Mem, source string, to *memfs.Mem, target string) {
	m.Helper()
	names, err := from.List(source)
	m.must(err)
	for _, name := range names {
		a, b := path.Join(source, name), path.Join(target, name)
		info, err := from.Stat(a)
		m.must(err)
		if info.IsDir() {
			m.must(to.MkdirAll(b, 0o755))
			copyTree(m, from, a, to, b)
			continue
		}
		in, err := from.Open(a)
		m.must(err)
		out, err := to.Create(b, vfs.WriteCategoryUnspecified)
		m.must(err)
		_, err = io.Copy(out, in)
		m.must(err)
		m.must(out.Sync())
		m.must(out.Close())
		m.must(in.Close())
	}
}

// write writes a file of the store's file system.
func (m *machine) write(name, text string) {
	m.Helper()
	f, err := m.fs.Create(name, vfs.WriteCategoryUnspecified)
	m.must(err)
	_, err = f.Write([]byte(text))
	m.must(err)
	m.must(f.Close())
}

// newCluster starts nodes. The first one creates the cluster, and the others join it with tokens.
func newCluster(t *testing.T, names []string) map[string]*machine {
	network, all := memnet.New(netsim.New(1)), map[string]*machine{}
	first := names[0]
	for _, name := range names {
		all[name] = addNode(t, network, name)
		if name == first {
			all[name].setting("cluster-init", "true")
		} else {
			all[first].token(all[name])
		}
		all[name].start()
	}
	return all
}

// addNode returns a machine that is configured as a node, without anything that admits it to a cluster.
func addNode(t *testing.T, network *memnet.Network, name string) *machine {
	at := func(port string) string { return name + ":" + port }
	return addMachine(t, network, name, name[:1], "node: "+name, "zone: "+name[:1], "listen: "+at("9000"), "admin-listen: "+at("9001"), "cluster-listen: "+at("9002"), "cluster-advertise: "+at("9002"), "drives-per-zone: 2")
}

// token creates a token with which another machine can join.
func (m *machine) token(other *machine, flags ...string) {
	m.Helper()
	file := other.file + ".token"
	_ = os.Remove(file)
	m.do(strings.Join(append([]string{"cairn cluster token --output " + file}, flags...), " "))
	other.setting("join-token", `"@`+file+`"`)
}

func ownKey(m *machine) {
	k := seal.NewKey()
	m.must(os.WriteFile(m.file+".seal", []byte(hex.EncodeToString(k[:])), 0o600))
	m.setting("seal-key-file", m.file+".seal")
}

// drive1 returns the drive that most states are about.
func drive1(s *advisedStore) string { return s.drive("a", 1) }

func advisedStates() []advised {
	three := []string{"zones: 3", "drives-per-zone: 2"}
	failing := func(name string, cause func(*advisedStore)) advised {
		return advised{name: name, settings: three, id: "drive-failing:DRIVE", cause: func(s *advisedStore) {
			s.halt()
			cause(s)
			s.start()
			time.Sleep(10 * time.Second) // the command is offered once the drive is recorded as down
		}}
	}
	otherStores := slices.Concat(siteStates(), importStates(), offsiteStates())
	others := slices.Concat(keyServiceStates(), directoryStates(), spaceStates(), lossStates(), otherStores)
	return slices.Concat(others, serviceStates(), repairStates(), rollbackStates(), []advised{
		{name: "paused", id: "paused", cause: func(s *advisedStore) { s.do("cairn cluster pause") }},
		failing("strange files", func(s *advisedStore) {
			s.exchange(drive1(s), nil, "")
			s.write(drive1(s)+"/notes.txt", "mine")
		}),
		failing("drive of another store", func(s *advisedStore) {
			other := newMachine(s.T, three...)
			other.start()
			other.halt()
			s.exchange(drive1(s), other.fs, drive1(&advisedStore{machine: other}))
		}),
		{name: "seal key lost", before: func(m *machine) {
			m.env = withClearMetadata // otherwise, it does not start: TestLostOrWrongKeyChangesNothingAndSaysHowToBringItBack
			ownKey(m)
		}, id: "keys-missing:node-1", from: "no seal key of this node opens the store's keys", cause: func(s *advisedStore) {
			s.export()
			s.halt()
			ownKey(s.machine)
			s.launch()
		}},
		{name: "keys not saved", before: ownKey, id: "keys-unsaved:seal-key", from: "run 'cairn keys export keys.json', and keep the file apart from the drives", cause: func(*advisedStore) {}},
		{name: "directory of a drive missing", settings: three, id: "drive-failing:DRIVE", words: true, cause: func(s *advisedStore) {
			s.halt()
			s.must(s.fs.RemoveTree(drive1(s)))
			s.start()
			time.Sleep(2 * time.Second) // status names the cause after the first check of the directory
		}, last: func(s *advisedStore) { s.must(s.fs.MkdirAll(drive1(s), 0o755)) }},
		{name: "node with another name", nodes: []string{"a1", "b1", "c1"}, words: true, cause: func(s *advisedStore) {
			s.nodes["c1"].halt()
			s.nodes["c1"].setting("node", "c9")
		}, text: func(s *advisedStore) string { return s.nodes["c1"].refusal() }, last: func(s *advisedStore) {
			s.nodes["c1"].setting("node", "c1") // start it with --node c1
			s.nodes["c1"].start()
		}},
		{name: "drive damages data", settings: three, id: "drive-rotten:DRIVE", cause: func(s *advisedStore) {
			for i := range 40 {
				_, err := s.s3("PUT", fmt.Sprintf("/photos/many%d", i), make([]byte, 300_000))
				s.must(err)
			}
			s.rot(drive1(s))
			_, _ = s.run("cairn verify")
		}},
		{name: "damaged metadata", settings: three, id: "metadata-damaged", cause: func(s *advisedStore) {
			_, err := s.s3("PUT", "/photos/needle", make([]byte, 300_000))
			s.must(err)
			s.halt()
			s.loseRow("needle")
			s.start()
			_, _ = s.run("cairn verify")
		}},
		{name: "zone away", settings: three, id: "unreadable", cause: func(s *advisedStore) {
			_, err := s.s3("PUT", "/photos/zone", make([]byte, 300_000), "ONEZONE_IA")
			s.must(err)
			s.halt()
			s.must(s.fs.Rename(s.dir+"/zone-a", "/away"))
			s.start()
		}, last: func(s *advisedStore) {
			for n := range 2 { // the drives that status names
				if dir := s.drive("a", n+1); strings.Contains(s.said, dir) {
					s.must(s.fs.MkdirAll(path.Dir(dir), 0o755))
					if _, err := s.fs.Stat(dir); err == nil {
						s.must(s.fs.RemoveTree(dir))
					}
					s.must(s.fs.Rename("/away/"+path.Base(dir), dir))
				}
			}
		}},
		{name: "events wait", id: "events:hooks", cause: func(s *advisedStore) {
			s.do("cairn events target add hooks webhook --set url=https://hooks.example.com/s3")
			_, err := s.s3("PUT", "/photos?notification", []byte(`<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:hooks</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>`))
			s.must(err)
			s.away.Store(true)
			_, err = s.s3("PUT", "/photos/told", nil)
			s.must(err)
		}, last: func(s *advisedStore) {
			if !strings.Contains(s.said, "nobody answers there") {
				s.Errorf("it does not say why: %s", s.said)
			}
			s.away.Store(false)
		}},
		{name: "audit records wait", id: "audit:node-1", cause: func(s *advisedStore) {
			s.do("cairn events target add hooks webhook --set url=https://hooks.example.com/s3")
			s.do("cairn audit start --target hooks")
			s.away.Store(true)
			_, err := s.s3("PUT", "/photos/told", nil)
			s.must(err)
		}, last: func(s *advisedStore) {
			if !strings.Contains(s.said, "nobody answers there") {
				s.Errorf("it does not say why: %s", s.said)
			}
			s.away.Store(false)
		}},
		{name: "wrong clock", nodes: []string{"a1", "b1", "c1"}, id: "clock:node c1", words: true, cause: func(s *advisedStore) { s.nodes["c1"].ahead.Store(int64(time.Hour)) },
			last: func(s *advisedStore) { s.nodes["c1"].ahead.Store(0) }},
		{name: "level out of reach", settings: []string{"drives: [{path: /mnt/a, zone: a}, {path: /mnt/b, zone: a}, {path: /mnt/c, zone: a}]"}, before: func(m *machine) {
			for _, dir := range []string{"/mnt/a", "/mnt/b", "/mnt/c"} {
				m.must(m.fs.MkdirAll(dir, 0o755))
			}
		}, id: "level-unmet", cause: func(s *advisedStore) {
			s.do("cairn protect drives=2")
			s.do("cairn drive retire /mnt/c")
			s.condition("drive-retired:/mnt/c", true)
			s.halt()
			s.setting("drives", "[{path: /mnt/a, zone: a}, {path: /mnt/b, zone: a}]")
			s.start()
		}, last: func(s *advisedStore) { s.do("cairn protect auto") }},
		{name: "small second zone", settings: []string{"drives: [{path: /mnt/a}, {path: /mnt/b}, {path: /mnt/c}]"}, before: func(m *machine) {
			for _, dir := range []string{"/mnt/a", "/mnt/b", "/mnt/c", "/mnt/d"} {
				m.must(m.fs.MkdirAll(dir, 0o755))
			}
		}, id: "layout-held", from: "shows the change, and", other: []string{"cairn protect auto --plan"}, cause: func(s *advisedStore) {
			s.halt()
			s.setting("drives", "[{path: /mnt/a}, {path: /mnt/b}, {path: /mnt/c}, {path: /mnt/d, zone: b}]")
			s.start()
			time.Sleep(time.Minute)
			if _, err := s.fs.Stat("/mnt/d/keys.share"); err == nil {
				s.Error("the held drive has a share of the keys, want shares only on drives in use")
			}
		}},
		{name: "medium loses a drive", settings: []string{"drives: [{path: /mnt/a, label: ssd}, {path: /mnt/b, label: ssd}, {path: /mnt/c, label: hdd}]"}, before: func(m *machine) {
			for _, dir := range []string{"/mnt/a", "/mnt/b", "/mnt/c"} {
				m.must(m.fs.MkdirAll(dir, 0o755))
			}
		}, id: "medium-unmet:STANDARD", cause: func(s *advisedStore) {
			s.do("cairn media STANDARD=ssd")
			s.halt()
			s.setting("drives", "[{path: /mnt/a, label: ssd}, {path: /mnt/b, label: hdd}, {path: /mnt/c, label: hdd}]")
			s.start()
		}},
		{name: "retired drive configured", settings: []string{"drives: [{path: /mnt/a, zone: a}, {path: /mnt/b, zone: a}, {path: /mnt/c, zone: a}]"}, before: func(m *machine) {
			for _, dir := range []string{"/mnt/a", "/mnt/b", "/mnt/c"} {
				m.must(m.fs.MkdirAll(dir, 0o755))
			}
		}, id: "drive-retired:/mnt/c", from: "Keep its data until", other: []string{
			"cairn drive replace node-1:/mnt/c",
		}, cause: func(s *advisedStore) {
			s.do("cairn drive retire /mnt/c")
		}, last: func(s *advisedStore) {
			s.halt()
			s.setting("drives", "[{path: /mnt/a, zone: a}, {path: /mnt/b, zone: a}]")
			s.start()
		}},
		{name: "only drive damages data", id: "drive-rotten:DRIVE", lost: true, cause: func(s *advisedStore) {
			for i := range 40 {
				_, err := s.s3("PUT", fmt.Sprintf("/photos/many%d", i), make([]byte, 300_000))
				s.must(err)
			}
			s.rot(drive1(s))
			_, _ = s.run("cairn verify")
		}, first: func(s *advisedStore) {
			for i := range 40 {
				_, err := s.s3("DELETE", fmt.Sprintf("/photos/many%d", i), nil)
				s.must(err)
			}
			for i := range sizes() {
				_, err := s.s3("DELETE", fmt.Sprintf("/photos/%d", i), nil)
				s.must(err)
			}
			s.halt()
			s.setting("drives-per-zone", "2")
			s.start()
			time.Sleep(10 * time.Minute)
		}},
		{name: "majority of the metadata lost", settings: three, from: "If they are permanently lost, 'cairn recover' shows", cause: func(s *advisedStore) { s.halt(); s.loseMajority() }, text: func(s *advisedStore) string { return s.refusal() },
			last: func(s *advisedStore) {
				s.goOn()
				s.start()
			}},
		{name: "one of two drives lost", settings: []string{"zones: 1", "drives-per-zone: 2"},
			from: "'cairn recover' shows how to continue without it", says: "one of the two copies of the metadata", cause: func(s *advisedStore) {
				s.until("both drives have the metadata", func() bool {
					return !slices.ContainsFunc(s.status().Groups, func(g status.Group) bool { return g.Voters != 2 })
				})
				s.halt()
				s.must(s.fs.RemoveTree(s.drive("a", 2)))
			}, other: []string{"cairn recover"}, text: func(s *advisedStore) string { return s.refusal() },
			last: func(s *advisedStore) { s.start() }},
		{name: "majority of the nodes lost", nodes: []string{"a1", "b1", "c1"}, id: "metadata:1", from: "After a permanent loss, 'cairn recover' shows", lost: true, cause: func(s *advisedStore) {
			s.nodes["b1"].halt()
			s.nodes["c1"].halt()
		}, last: (*advisedStore).goOn},
		{name: "damaged shards", settings: three, from: "%s missing or corrupt; to repair them now", cause: func(s *advisedStore) {
			s.rot(drive1(s))
			_, _ = s.run("cairn verify")
		}, text: func(s *advisedStore) string { return lineOf(s.do("cairn status"), "DAMAGED") }, last: func(s *advisedStore) {
			if line := lineOf(s.do("cairn status"), "DAMAGED"); line != "" {
				s.Errorf("status shows %q, want no damage", line)
			}
		}},
		{name: "drive not configured", settings: []string{"zones: 1", "drives-per-zone: 2"}, from: "using a drive that is not configured", cause: func(s *advisedStore) {
			s.halt()
			s.must(s.fs.MkdirAll("/mnt/disk1", 0o755))
			s.setting("drives-per-zone", "")
			s.setting("zones", "")
			s.setting("drives", "[{path: /mnt/disk1, zone: a}]")
			s.start()
			time.Sleep(10 * time.Minute)
		}, text: func(s *advisedStore) string { return s.logged("is not configured") }, last: func(s *advisedStore) {
			gone := words(advice(s.logged("is not configured"))[0])[3]
			s.until("the drive is in use", func() bool {
				return !slices.ContainsFunc(s.status().Drives, func(d status.Drive) bool { return d.Path == gone && d.State != "removed" && !d.Retired })
			})
		}},
		{name: "token expired", other: []string{"cairn cluster leave c2"}, nodes: []string{"a1", "b1", "c1"}, from: "Use a new join token", cause: func(s *advisedStore) {
			late := addNode(s.T, s.network, "c2")
			s.token(late, "--valid", "1m")
			s.nodes["c2"] = late
			time.Sleep(2 * time.Minute)
			late.launch()
		}, text: func(s *advisedStore) string { return s.nodes["c2"].logged("has expired") }, last: func(s *advisedStore) {
			s.nodes["c2"].halt()
			s.nodes["c2"].setting("join-token", strings.TrimSpace(s.said))
			s.nodes["c2"].start()
		}},
		{name: "drive of a lost node", nodes: []string{"a1", "b1", "c1", "c2"}, from: "and only it can create a drive there", cause: func(s *advisedStore) {
			s.nodes["c2"].halt()
			s.condition("node-away:c2", true)
		}, text: func(s *advisedStore) string {
			_, failed := s.run("cairn drive replace " + topology.ShellArgument("c2:"+s.nodes["c2"].drive("c", 1)))
			return failed
		}, last: func(s *advisedStore) { s.condition("node-away:c2", false) }},
		{name: "node away while the authority is replaced", nodes: []string{"a1", "b1", "c1", "c2"}, from: "was down when the cluster got its new certificate authority", cause: func(s *advisedStore) {
			s.nodes["c2"].halt()
			s.condition("node-away:c2", true)
			s.do("cairn cluster rotate-ca")
		}, text: func(s *advisedStore) (said string) {
			s.until("status says what it waits for", func() bool { said = lineOf(strings.Join(s.status().Warnings, "\n"), "was down"); return said != "" })
			return said
		}, last: func(s *advisedStore) {
			s.until("the old authority is kept", func() bool { return lineOf(strings.Join(s.status().Warnings, "\n"), "was down") == "" })
		}},
		{name: "other root credentials", nodes: []string{"a1", "b1", "c1"}, id: "credentials:c1", words: true, cause: func(s *advisedStore) {
			c1 := s.nodes["c1"]
			c1.halt()
			c1.must(config.PutCredentials(c1.dir, config.Credentials{AccessKey: "ANOTHERKEY", SecretKey: "another-long-secret"}))
			c1.start()
		}, last: func(s *advisedStore) {
			right, err := config.ReadCredentials(s.dir)
			s.must(err)
			c1 := s.nodes["c1"]
			c1.halt()
			c1.must(config.PutCredentials(c1.dir, right))
			c1.start()
		}},
		{name: "other setting", nodes: []string{"a1", "b1", "c1"}, id: "settings:split-load", words: true, cause: func(s *advisedStore) {
			c1 := s.nodes["c1"]
			c1.halt()
			c1.setting("split-load", "7000")
			c1.start()
		}, last: func(s *advisedStore) {
			c1 := s.nodes["c1"]
			c1.halt()
			c1.setting("split-load", "")
			c1.start()
		}},
		{name: "node off", nodes: []string{"a1", "b1", "c1", "c2"}, id: "node-away:c2", words: true,
			cause: func(s *advisedStore) { s.nodes["c2"].halt() }, last: func(s *advisedStore) { s.nodes["c2"].start() }},
		{name: "node reinstalled", words: true, from: "this machine takes its place",
			nodes: []string{"a1", "b1", "c1", "c2"}, cause: func(s *advisedStore) {
				s.nodes["c2"].halt()
				s.condition("node-away:c2", true)
				again := addNode(s.T, s.network, "c2")
				s.token(again)
				again.launch()
				s.nodes["c2"] = again
			}, text: func(s *advisedStore) string { return s.nodes["c2"].logged("takes its place") }, last: func(s *advisedStore) {
				time.Sleep(5 * time.Minute)
				s.nodes["c2"].serving()
			}},
		{name: "node without a token", from: "belongs to no cluster yet: let it join one with the token that",
			nodes: []string{"a1", "b1", "c1"}, cause: func(s *advisedStore) { s.nodes["c2"] = addNode(s.T, s.network, "c2") },
			text: func(s *advisedStore) string { return s.nodes["c2"].refusal() }, last: func(s *advisedStore) {
				s.nodes["c2"].setting("join-token", strings.TrimSpace(s.said))
				s.nodes["c2"].start()
			}},
		{name: "first node lost its data directory", words: true, from: "so node %s does not create a new one",
			nodes: []string{"a1", "a2", "b1", "c1"}, cause: func(s *advisedStore) {
				s.until("the placement groups that are only on a1 are removed", func() bool {
					return !slices.ContainsFunc(s.status().PGs, func(g status.PGs) bool { return g.Class == "STANDARD" && g.Scheme == "1+1" })
				})
				s.nodes["a1"].halt()
				s.machine = s.nodes["b1"]
				s.condition("node-away:a1", true)
				again := addNode(s.T, s.network, "a1")
				again.setting("cluster-init", "true")
				again.setting("join", "b1:9002,c1:9002")
				s.nodes["a1"] = again
			}, text: func(s *advisedStore) string { return s.nodes["a1"].refusal() }, last: func(s *advisedStore) {
				s.token(s.nodes["a1"])
				s.nodes["a1"].setting("cluster-init", "")
				time.Sleep(5 * time.Minute)
				s.nodes["a1"].start()
			}},
		{
			name:  "authority ends",
			from:  "To replace it, run 'cairn cluster rotate-ca'",
			nodes: []string{"a1", "b1", "c1"},
			id:    "certificate:authority:",
			cause: func(s *advisedStore) {
				for _, m := range s.nodes {
					m.halt()
				}
				for _, m := range s.nodes {
					m.ahead.Store(int64(pki.CALife - 100*24*time.Hour))
					m.launch()
				}
				for _, m := range s.nodes {
					m.serving()
				}
				// A client confirms the time at each node. Until the last one has renewed its certificate, reads can fail.
				wait.NoError(s, 10*time.Minute, func() (failed error) {
					for _, m := range s.nodes {
						_, err := m.s3("GET", "/photos/1", nil)
						failed = errors.Join(failed, err)
					}
					return failed
				})
			},
		},
	})
}

// logged waits until the service logs something, and returns the line.
func (m *machine) logged(what string) string {
	m.Helper()
	if !wait.Met(time.Hour, func() bool { return lineOf(m.log.String(), what) != "" }) {
		m.Fatalf("nothing is logged of %q:\n%s", what, m.log)
	}
	return strings.ReplaceAll(lineOf(m.log.String(), what), `\"`, `"`) // the log escapes quotes
}

// TestAdviceResolvesEachCondition brings a store into each state, reads what cairn recommends there, and runs exactly
// that. Then the state must be resolved, and all objects must be readable.
func TestAdviceResolvesEachCondition(t *testing.T) {
	tier.Integration(t)
	for _, a := range advisedStates() {
		t.Run(strings.ReplaceAll(a.name, " ", "-"), func(t *testing.T) {
			compare := testkit.Excerpts(t)
			t.Chdir(t.TempDir())
			bubble.Test(t, func(t *testing.T) { compare(a.run(t)) })
		})
	}
}

// run returns the advice, the status with it, and the output of the recommended command.
func (a *advised) run(t *testing.T) string {
	s := &advisedStore{}
	if a.nodes != nil {
		s.nodes = newCluster(t, a.nodes)
		s.machine = s.nodes[a.nodes[0]]
	} else {
		s.machine = newMachine(t, a.settings...)
		if a.before != nil {
			a.before(s.machine)
		}
		s.start()
	}
	defer func() {
		for _, m := range s.nodes {
			m.halt()
		}
		s.halt()
	}()
	s.fill()
	if a.nodes != nil {
		time.Sleep(time.Minute) // until the metadata is on all nodes
	}
	if len(a.nodes) >= 3 {
		s.spread()
	}
	a.cause(s)
	id, said, shown := strings.Replace(a.id, "DRIVE", drive1(s), 1), "", ""
	if id != "" {
		c := s.condition(id, true)
		said = c.Title + ": " + c.Text
		shown, _ = s.run("cairn status")
	} else {
		said = a.text(s)
	}
	commands := slices.DeleteFunc(advice(said), func(command string) bool { return slices.Contains(a.other, command) })
	if a.words && len(commands) > 0 || !a.words && len(commands) != 1 {
		t.Fatalf("%d commands are recommended: %s", len(commands), said)
	}
	if !strings.Contains(said, a.says) {
		t.Fatalf("it does not say %q: %s", a.says, said)
	}
	t.Logf("%s\n-> %s", said, commands)
	if a.fill != nil {
		commands[0] = a.fill.Replace(commands[0])
	}
	if a.first != nil {
		a.first(s)
	}
	switch {
	case a.fails:
		s.said = s.says(false, commands[0], "")
	case !a.words:
		s.said = s.do(commands[0])
	}
	if a.last != nil {
		a.last(s)
	}
	if id != "" {
		s.condition(id, false)
	}
	if !a.lost {
		s.wantFilled()
	}
	return strings.ReplaceAll(said+"\n"+shown+s.said, s.dir, "/data") // the space in that path would count as text
}
