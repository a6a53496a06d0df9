//go:build dist

package dist

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"cairn/server/status"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/torture"
	"cairn/test/testkit/wait"
)

// year is what happens to three servers, set up from the package as the manual says, until they are old: disks fail,
// appear late, slow down and are mixed up, a server crashes, is installed again, moves to another machine and gets
// another address, a zone loses its power, keys are lost, the metadata comes from a backup, the software is replaced
// and the old one put back. Clients check every response meanwhile. For each event the store reports what is wrong as
// the table of conditions says, and reports nothing once it is repaired.
//
// CAIRN_YEAR=short has some of it, CAIRN_YEAR=long all.
func year(t *testing.T, image, first, next string) {
	y := &years{t: t, dir: t.TempDir(), image: image, began: time.Now(), ledger: torture.NewLedger(seed.Of(t)), release: first}
	y.found()
	stop := y.clients()
	defer stop()

	long := os.Getenv("CAIRN_YEAR") == "long"
	for _, e := range y.events(first, next) {
		if e.long && !long {
			continue
		}
		y.note("%s", e.what)
		began := time.Now()
		e.happens()
		if len(e.told) > 0 {
			y.reported(&e, began)
		}
		if e.repaired != nil {
			e.repaired()
		}
		y.until(e.what+": everything is as before", 4*time.Minute, y.troubled)
	}

	stop()
	y.until("all objects are stored as they should be", 4*time.Minute, func() string { // that takes a minute after each change of drives, and nobody has to wait for it before
		var s status.Status
		if _, err := y.ask(y.all[0], "/v1/status", &s); err != nil || s.Redundancy.ReencodeObjects > 0 {
			return fmt.Sprintf("%d objects are left, %v", s.Redundancy.ReencodeObjects, err)
		}
		return y.troubled()
	})
	for _, f := range y.ledger.Faults() {
		t.Errorf("want reads to match the acknowledged writes: %v", f)
	}
	acked, open, read := y.ledger.Counts()
	y.note("%d writes acknowledged, %d not answered, %d reads; %d requests failed at servers that were ready", acked, open, read, y.refused)
	if out := y.all[0].sh("cairn verify"); !strings.Contains(out, "clean") {
		t.Errorf("cairn verify: %s", out)
	}
	slices.Sort(y.expected)
	var all []string
	for _, a := range y.alarms() {
		all = append(all, a.ID)
	}
	slices.Sort(all)
	if all = slices.Compact(all); !slices.Equal(all, y.expected) {
		t.Errorf("the alarms of the year were %q, but only %q needed an operator", all, y.expected)
	}
}

// event is something that happens to a store.
type event struct {
	what     string
	long     bool // only with CAIRN_YEAR=long
	happens  func()
	told     []string // the conditions that exist afterwards, by name and subject
	again    bool     // a recent restart caused the same conditions, and that time counts towards their alarms
	repaired func()
}

type years struct {
	t       *testing.T
	dir     string
	image   string
	network string
	began   time.Time
	keys    struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	all      []*server
	release  string   // the packages that servers get
	expected []string // alarms
	ledger   *torture.Ledger
	traffic  sync.RWMutex // held for reading by each request

	mu      sync.Mutex
	refused int // requests without an answer of a server that said that it was ready
}

func (y *years) note(format string, args ...any) {
	y.t.Helper()
	y.t.Logf("%6.1fs  %s", time.Since(y.began).Seconds(), fmt.Sprintf(format, args...))
}

// server is a machine of the store.
type server struct {
	*machine
	name  string
	host  string // the machine's name, if it is another one
	more  string // lines of the configuration
	slots string // where its disks are mounted; the machine sees it as /mnt
	disks []*disk

	mu sync.Mutex
	ip string
}

func (s *server) address() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ip
}

func (s *server) locate() {
	ip := run(s.t, "docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", s.id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ip = ip
}

// found sets up one server in each of three zones.
func (y *years) found() {
	t := y.t
	y.network = fmt.Sprintf("cairn-year-%d", os.Getpid())
	run(t, "docker", "network", "create", y.network)
	t.Cleanup(func() { _, _ = command(context.Background(), "", nil, "docker", "network", "rm", y.network) })
	for _, name := range []string{"a1", "b1", "c1"} {
		s := y.buy(name)
		y.boot(s)
		y.all = append(y.all, s)
		if name != "a1" {
			y.join(s)
			continue
		}
		s.configure("cluster-init: true")
		if err := json.Unmarshal([]byte(s.sh("cat /var/lib/cairn/credentials.json")), &y.keys); err != nil {
			t.Fatal(err)
		}
	}
	y.until("the store is made", time.Minute, y.troubled)
	if err := y.store(y.all[0]).CreateBucket(t.Context()); err != nil {
		t.Fatal(err)
	}
	y.note("three servers with six disks")
}

// buy makes a server with two disks, which nobody has turned on.
func (y *years) buy(name string) *server {
	t, s := y.t, &server{name: name, slots: filepath.Join(y.dir, name)}
	if err := os.Mkdir(s.slots, 0o755); err != nil {
		t.Fatal(err)
	}
	// What is mounted here later is seen by the machine, too.
	if err := unix.Mount(s.slots, s.slots, "", unix.MS_BIND, ""); err != nil {
		t.Fatalf("this test mounts file systems, so run it as root: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(s.slots, unix.MNT_DETACH) })
	if err := unix.Mount("", s.slots, "", unix.MS_SHARED, ""); err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		d := newDisk(t, y.dir, fmt.Sprintf("%s-%d", s.name, i+1))
		d.put(filepath.Join(s.slots, fmt.Sprintf("disk%d", i+1)))
		s.disks = append(s.disks, d)
	}
	return s
}

// boot turns on a server with nothing but its disks, and installs the package.
func (y *years) boot(s *server) {
	host := cmp.Or(s.host, s.name)
	s.machine = boot(y.t, y.image, "--network", y.network, "--hostname", host, "--network-alias", host, "--volume", s.slots+":/mnt:rslave")
	s.install(y.release)
	s.locate()
	s.sh("chown cairn: /mnt/disk*")
}

// configure writes the configuration file as the manual has it, and starts the service with it.
func (s *server) configure(first string) {
	s.t.Helper()
	s.write(first)
	s.sh("systemctl restart cairn")
}

func (s *server) write(first string) {
	s.t.Helper()
	s.sh(fmt.Sprintf(`cat >/etc/cairn/cairn.yaml <<'END'
node: %s
zone: %s
data-dir: /var/lib/cairn
listen: :9000
admin-listen: :9001
cluster-advertise: %s:9002
%s
%s
drives:
  - {path: /mnt/disk1}
  - {path: /mnt/disk2}
END`, s.name, s.name[:1], cmp.Or(s.host, s.name), first, s.more))
}

// join has a server enter the store with a token of the first one.
func (y *years) join(s *server) {
	token := y.all[0].sh("cairn cluster token --output /tmp/token; cat /tmp/token; rm /tmp/token")
	s.sh("install -m 640 -g cairn /dev/stdin /etc/cairn/join-token <<<'" + token + "'")
	s.configure(`join-token: "@/etc/cairn/join-token"`)
}

func (y *years) store(s *server) *s3store.Store {
	return s3store.New("http://"+s.address()+":9000", "us-east-1", y.keys.Access, y.keys.Secret, "year")
}

// ask gets JSON from the admin address of a server.
func (y *years) ask(s *server, path string, answer any) (int, error) {
	code, body, err := y.get(s, path)
	if err == nil && answer != nil && code == http.StatusOK {
		err = json.Unmarshal(body, answer)
	}
	return code, err
}

func (y *years) get(s *server, path string) (code int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(y.t.Context(), 3*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.address()+":9001"+path, nil)
	if err != nil {
		return 0, nil, err
	}
	sdktest.SignAdmin(y.t, req, y.keys.Access, y.keys.Secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

// until waits for why to answer "".
func (y *years) until(what string, limit time.Duration, why func() string) {
	y.t.Helper()
	var last string
	if !wait.Poll(limit, 200*time.Millisecond, func() bool { last = why(); return last == "" }) {
		for _, s := range y.all {
			log, _ := command(context.Background(), "", nil, "docker", "exec", s.id, "journalctl", "-u", "cairn", "-n", "15", "--no-pager", "-o", "cat")
			y.t.Logf("%s:\n%s", s.name, log)
		}
		y.t.Fatalf("%s: not after %s: %s", what, limit, last)
	}
}

// serves says why no server is ready; "": one is.
func (y *years) serves() string {
	if _, err := y.report(); err != nil {
		return err.Error()
	}
	return ""
}

// troubled says what is not as it was set up; "" is nothing.
func (y *years) troubled() string {
	for _, s := range y.all {
		if code, err := y.ask(s, "/health/ready", nil); err != nil || code != http.StatusOK {
			return fmt.Sprintf("%s is not ready: %d %v", s.name, code, err)
		}
	}
	var s status.Status
	if _, err := y.ask(y.all[0], "/v1/status", &s); err != nil {
		return err.Error()
	}
	if len(s.Nodes) != len(y.all) || len(s.Drives) != 2*len(y.all)+1 { // the first one of the package stays in the store
		return fmt.Sprintf("%d nodes with %d drives", len(s.Nodes), len(s.Drives))
	}
	for _, d := range s.Drives {
		if d.State != "active" || d.Trouble != "" && d.SlowSince == nil {
			return fmt.Sprintf("%s:%s is %s: %s", d.Node, d.Path, d.State, d.Trouble)
		}
	}
	if r := s.Redundancy; r.DirtySlots > 0 || r.RepairQueue > 0 {
		return fmt.Sprintf("redundancy: %+v", r)
	}
	r, err := y.report()
	if err != nil {
		return err.Error()
	}
	for _, c := range r.all {
		// All disks here are files on one real disk, which may keep any of them waiting.
		if c.Severity != status.Notice && c.Name != "keys-unsaved" && c.Name != "drive-slow" {
			return c.ID() + ": " + c.Title + ": " + c.Text
		}
	}
	return r.differs()
}

// clients read and write through servers that say that they are ready, as a load balancer sends them there, until stop
// is called.
func (y *years) clients() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for id := range clients {
		rnd := rand.New(rand.NewPCG(uint64(id), 7))
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(time.Duration(50+rnd.IntN(150)) * time.Millisecond)
				y.once(id, rnd)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

const each, clients = 12, 3 // objects of a client, and clients

// once is one request, if the server that is chosen for it is ready.
func (y *years) once(id int, rnd *rand.Rand) {
	y.traffic.RLock()
	defer y.traffic.RUnlock()
	s := y.all[rnd.IntN(len(y.all))]
	if code, err := y.ask(s, "/health/ready", nil); err == nil && code == http.StatusOK {
		y.request(s, fmt.Sprintf("%d/%d", id, rnd.IntN(each)), fmt.Sprintf("%d/%d", rnd.IntN(clients), rnd.IntN(each)), rnd)
	}
}

func (y *years) request(s *server, mine, any string, rnd *rand.Rand) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	store := y.store(s)
	var failed error
	switch n := rnd.IntN(10); {
	case n < 5:
		y.ledger.Write(mine, n < 1, s.name, func(body []byte) error {
			if body == nil {
				failed = store.Delete(ctx, mine)
			} else {
				failed = store.Put(ctx, mine, body, linear.Condition{})
			}
			return failed
		})
	default:
		failed = y.ledger.Read(any, s.name, func() ([]byte, error) {
			body, err := store.Get(ctx, any)
			if errors.Is(err, linear.ErrNotFound) {
				return nil, nil
			}
			return body, err
		})
	}
	if failed != nil {
		y.mu.Lock()
		defer y.mu.Unlock()
		y.refused++
	}
}

// shares copies the small files with which the drives restore keys to a server, as the manual says.
func (y *years) shares(to *server) {
	to.sh("mkdir /srv/shares")
	for _, s := range y.all {
		for i, d := range s.disks {
			run(y.t, "docker", "cp", filepath.Join(d.loop, "keys.share"), fmt.Sprintf("%s:/srv/shares/%s-disk%d-keys.share", to.id, s.name, i+1))
		}
	}
}

// sealKey copies the operator's seal key to a server that is configured for one.
func (y *years) sealKey(to *server) {
	if to.more == "" {
		return
	}
	key := filepath.Join(y.dir, "seal.key")
	run(y.t, "docker", "cp", y.all[0].id+":/etc/cairn/seal.key", key)
	run(y.t, "docker", "cp", key, to.id+":/etc/cairn/seal.key")
	to.sh("chown cairn: /etc/cairn/seal.key")
}

// events are in the order of the year.
func (y *years) events(first, next string) []event {
	a, b, c := y.all[0], y.all[1], y.all[2]
	service := func(s *server, what string) { s.sh("systemctl " + what + " cairn") }
	replace := func(release, version string) func() {
		return func() {
			y.release = release
			for _, s := range y.all {
				s.install(release)
				if out := s.sh("cairn version"); !strings.HasPrefix(out, "cairn "+version+" ") {
					y.t.Errorf("%s runs %s", s.name, out)
				}
				y.until("after the change of "+s.name, time.Minute, y.troubled)
			}
		}
	}
	swap := func(s, o *server, i, j int) { // two disks, while their servers are off
		from, to := s.disks[i], o.disks[j]
		at, other := from.slot, to.slot
		from.pull()
		to.pull()
		from.put(other)
		to.put(at)
		s.disks[i], o.disks[j] = to, from
	}
	var quick func()
	return []event{
		{
			what:    "a disk dies, and another one takes its slot",
			happens: func() { b.disks[1].die() },
			told:    []string{"drive-failing:b1:/mnt/disk2"},
			repaired: func() {
				slot := b.disks[1].slot
				b.disks[1].pull()
				b.disks[1] = newDisk(y.t, y.dir, "spare")
				run(y.t, "chown", b.sh("echo $(id -u cairn):$(id -g cairn)"), b.disks[1].loop) // before it is seen, or the next try is a minute later
				b.disks[1].put(slot)
			},
		},
		{
			what:    "a server crashes",
			happens: func() { c.sh("kill -SEGV $(systemctl show -P MainPID cairn)") },
		},
		{
			what: "a zone loses its power, and its disks are mounted after the service has started",
			happens: func() {
				run(y.t, "docker", "kill", c.id)
				for _, d := range c.disks {
					d.pull()
				}
				run(y.t, "docker", "start", c.id)
				c.up()
				c.locate()
			},
			told:  []string{"drive-failing:c1:/mnt/disk1", "drive-failing:c1:/mnt/disk2"},
			again: true,
			repaired: func() {
				for i, d := range c.disks {
					d.put(filepath.Join(c.slots, fmt.Sprintf("disk%d", i+1)))
				}
			},
		},
		{
			what:    "a disk becomes slow",
			long:    true,
			happens: func() { quick = b.disks[0].slow() },
			told:    []string{"drive-slow:b1:/mnt/disk1"},
			repaired: func() {
				quick()
				y.until("the disk is quick again", 2*time.Minute, func() string {
					r, err := y.report()
					if err != nil {
						return err.Error()
					}
					if len(r.missing([]string{"drive-slow:b1:/mnt/disk1"})) == 0 {
						return "it is still slow"
					}
					return ""
				})
			},
		},
		{
			what: "the disks of a server change places during maintenance",
			long: true,
			happens: func() {
				service(b, "stop")
				swap(b, b, 0, 1)
				service(b, "start")
			},
		},
		{
			what: "two servers get a disk of each other",
			long: true,
			happens: func() {
				service(b, "stop")
				service(c, "stop")
				swap(b, c, 0, 0)
				service(b, "start")
				service(c, "start")
			},
			told:  []string{"drive-failing:b1:/mnt/disk1", "drive-failing:c1:/mnt/disk1"},
			again: true,
			repaired: func() {
				service(b, "stop")
				service(c, "stop")
				swap(b, c, 0, 0)
				service(b, "start")
				service(c, "start")
			},
		},
		{
			what:    "the software is upgraded, a server after the other",
			long:    true, // CI upgrades one machine, and a cluster without packages (test/e2e)
			happens: replace(next, "v"+nextVersion),
		},
		{
			what: "a server gets another address",
			long: true,
			happens: func() {
				run(y.t, "docker", "network", "disconnect", y.network, a.id)
				taken := run(y.t, "docker", "run", "-d", "--network", y.network, y.image, "sleep", "600")
				y.t.Cleanup(func() { _, _ = command(context.Background(), "", nil, "docker", "rm", "-f", taken) })
				run(y.t, "docker", "network", "connect", "--alias", a.name, y.network, a.id)
				run(y.t, "docker", "rm", "-f", taken)
				before := a.address()
				if a.locate(); a.address() == before {
					y.t.Errorf("the address is still %s", before)
				}
			},
		},
		{
			what: "a server loses the operator's seal key",
			long: true,
			happens: func() {
				a.runDocsBlock("guides/encryption-keys.md", "seal key")
				for _, s := range y.all {
					s.more = "seal-key-file: /etc/cairn/seal.key"
					y.sealKey(s)
					s.configure("")
					y.until("with a seal key: "+s.name, time.Minute, y.troubled)
				}
				a.sh("cairn keys rotate seal; cairn keys export /srv/keys.json")
				c.sh("mv /etc/cairn/seal.key /srv; sed -i /seal-key-file/d /etc/cairn/cairn.yaml")
				c.sh("systemctl restart cairn || true") // it needs the key for its metadata
			},
			told:     []string{"node-away:c1"},
			repaired: func() { c.sh("mv /srv/seal.key /etc/cairn"); c.configure("") },
		},
		{
			what:    "the system disk of a server is lost, and it is installed again",
			long:    true,
			happens: func() { run(y.t, "docker", "rm", "-f", "-v", b.id) },
			told:    []string{"node-away:b1"},
			again:   true,
			repaired: func() { // the drives have the keys
				y.boot(b)
				y.sealKey(b)
				b.write("")
				if out := b.sh("systemctl restart cairn || true; sleep 1; journalctl -u cairn -n 20 -o cat"); !strings.Contains(out, "cairn restore keys") {
					y.t.Errorf("a node without its keys does not say how it gets them:\n%s", out)
				}
				y.shares(b)
				service(b, "stop")
				// the owners and modes that scp leaves
				b.runDocsBlock("failures/lost-system-disk.md", "shares", "scp b1:/mnt/disk1/keys.share /tmp/shares/b1-disk1-keys.share",
					"cp /srv/shares/* /tmp/shares")
				b.sh("rm -r /srv/shares; systemctl start cairn")
			},
		},
		{
			what: "a server moves to another machine with all its disks",
			long: true,
			happens: func() {
				service(c, "stop")
				run(y.t, "docker", "cp", "-a", c.id+":/var/lib/cairn", filepath.Join(y.dir, "system"))
				run(y.t, "docker", "rm", "-f", "-v", c.id)
			},
			told:  []string{"node-away:c1"},
			again: true,
			repaired: func() {
				c.host = "c7"
				y.boot(c)
				service(c, "stop")
				run(y.t, "docker", "cp", "-a", filepath.Join(y.dir, "system")+"/.", c.id+":/var/lib/cairn")
				c.sh("chown -R cairn: /var/lib/cairn")
				y.sealKey(c)
				c.configure("")
			},
		},
		{
			what: "another server moves to another zone: one in its place joins, and it leaves",
			long: true,
			happens: func() {
				d := y.buy("d1")
				d.more = c.more
				y.boot(d)
				y.sealKey(d)
				y.join(d)
				nodes := func(want int) func() string {
					return func() string {
						var s status.Status
						if _, err := y.ask(a, "/v1/status", &s); err != nil || len(s.Nodes) != want || slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.State != "active" }) {
							return fmt.Sprintf("%v %+v", err, s.Nodes)
						}
						return ""
					}
				}
				y.until("the server in its place has joined", time.Minute, nodes(4))
				a.sh("cairn cluster leave c1 --yes")
				y.until("the server has left", 4*time.Minute, nodes(3))
				y.traffic.Lock()
				defer y.traffic.Unlock()
				y.all[2] = d
				run(y.t, "docker", "rm", "-f", "-v", c.id)
			},
		},
		{
			what:    "the former software is put back, a server after the other",
			long:    true,
			happens: replace(first, "v0.1.0"),
		},
		{
			what: "all metadata is lost, and comes from a backup",
			long: true,
			happens: func() {
				y.traffic.Lock() // what is written after the backup is lost
				defer y.traffic.Unlock()
				a.sh("cairn backup metadata --output /srv/monday")
				for _, s := range y.all {
					service(s, "stop")
					s.sh("rm -r /mnt/disk*/{raftlog,state}; rm -rf /var/lib/cairn/zone-*/drive-*/{raftlog,state}")
				}
				for _, s := range y.all[1:] {
					service(s, "start")
				}
				if out := a.runDocsBlock("failures/recovery.md", "restore", "/backup/monday", "/srv/monday"); !strings.Contains(out, "1 buckets") {
					y.t.Errorf("restore: %s", out)
				}
				y.until("after the restore", time.Minute, y.serves)
			},
			repaired: func() { a.sh("cairn salvage release --yes") }, // what no object names keeps old placement groups
		},
	}
}
