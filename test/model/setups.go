package model

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/auth/sigv4"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
)

// Kinds of losses that checkSetup counts.
const (
	lossWithRecovery = "losses followed by 'cairn recover'"
	lossOfDataDir    = "losses of a single node's data directory together with a drive"
	lossOfSharedDisk = "losses of a disk with several directories"
	lossOfSharedHost = "losses of a host with several nodes"
)

// sharedHardware says what fails together. It does not change once a server runs. Without an entry, a file system has
// its own disk, and a node its own host.
type sharedHardware struct {
	disks map[uint64]uint64 // by device: the first device on the same disk
	hosts map[string]string // by node
}

func (h sharedHardware) diskOf(device uint64) topology.Disks {
	if first, shared := h.disks[device]; shared {
		device = first
	}
	return topology.DisksOf(fmt.Sprint("sd", device))
}

// setup is a site on generated hardware, with all that its operator knows.
type setup struct {
	*site
	objects map[string][]byte
	user    sigv4.Keys // reads the objects
	primary string     // the host whose loss is followed by a recovery
	said    string     // the line "protection"
}

// hardwareLoss contains names of disks, hosts and zones.
type hardwareLoss []string

// checkSetup builds the store of a seed. A copy of it must survive each loss that status allows. For each next larger
// claim, there must be a loss that the copy does not survive.
func (w *world) checkSetup(seed uint64) {
	random := rand.New(rand.NewPCG(seed, 64))
	s := w.newSetup(random, seed%3 == 2)
	s.fill(random)
	s.readProtection()
	if strings.Contains(s.said, "cairn keys") {
		w.violate(TooCautious, "status says %q, but generated keys must survive whatever the objects survive", s.said)
	}
	s.fillColderClasses()
	w.logf("status says %q", s.said)
	s.killAll()

	claim := parseProtection(s.said)
	if advice := regexp.MustCompile(`If (\w+) fails, run 'cairn recover'`).FindStringSubmatch(s.said); advice != nil {
		s.primary = advice[1]
	}
	disks := s.names(func(d *disk) string { return string(w.hardware.diskOf(d.device)) })
	hosts := s.names(func(d *disk) string { return w.hardware.hosts[d.machine.name] })
	zones := s.names(func(d *disk) string { return d.machine.zone })
	s.checkClaim(claim.drives > 0, subsets(disks, max(1, claim.drives)))
	if claim.drives > 0 {
		s.checkClaim(false, subsets(disks, claim.drives+1))
	}
	if len(hosts) > 1 {
		s.checkClaim(claim.machine || claim.zone || strings.HasPrefix(s.said, "Machine "), subsets(hosts, 1))
	}
	if len(hosts) == 2 && !strings.HasPrefix(s.said, "Machine ") {
		for _, s.primary = range hosts {
			s.checkClaim(false, subsets(hosts, 1))
		}
	}
	if len(zones) > 2 {
		s.checkClaim(claim.zone, subsets(zones, 1))
	}
}

// newSetup installs a store with up to four nodes.
func (w *world) newSetup(random *rand.Rand, plainObjects bool) *setup {
	s := &setup{site: w.newSite(SiteSetup{"west", "", newestFormat, random.IntN(2) == 0}, w.network), objects: map[string][]byte{}}
	s.plainObjects = plainObjects
	w.hardware = sharedHardware{disks: map[uint64]uint64{}, hosts: map[string]string{}}
	nodes, zoned := []int{1, 1, 1, 1, 2, 3, 3, 4}[random.IntN(8)], random.IntN(3) == 0
	s.layout.cluster = nodes > 1 || random.IntN(5) == 0
	var host int
	var disks []uint64 // of the host
	for n := range nodes {
		if n == 0 || random.IntN(4) > 0 {
			host, disks = host+1, nil
		}
		zone, drives := "zone1", 1+random.IntN(2)
		if zoned {
			zone = fmt.Sprint("zone", host)
		}
		if nodes == 1 {
			drives = []int{2, 2, 3, 3, 4, 5, 6}[random.IntN(7)]
		}
		m := s.newMachine(zone, drives)
		w.hardware.hosts[m.name] = fmt.Sprint("host", host)
		for _, d := range append(slices.Clip(m.drives), m.system) {
			if len(disks) > 0 && (random.IntN(5) == 0 || d == m.system && random.IntN(2) == 0) {
				w.hardware.disks[d.device] = disks[random.IntN(len(disks))]
			} else if d != m.system {
				disks = append(disks, d.device)
			}
			w.logf("%s is on %s of host%d in %s", d, w.hardware.diskOf(d.device), host, zone)
		}
	}
	for _, m := range s.machines {
		if err := s.installMachine(m); err != nil {
			w.violate(NoService, "%v", err)
		}
	}
	s.readProtection()
	return s
}

// fill stores objects in the metadata, as copies and as shards. There are enough to use most placement
// groups, because an empty one would make a claim seem too cautious.
func (s *setup) fill(random *rand.Rand) {
	s.mustSend(request{method: http.MethodPut})
	var user admin.UserKey
	if err := s.runJSON(&user, "user create", "reader", "--bucket", unversionedBucket, "--read-only"); err != nil {
		s.world.violate(NoService, "a user cannot be created: %v", err)
	}
	s.user = sigv4.Keys{AccessKey: user.AccessKey, SecretKey: user.SecretKey}
	for _, class := range []string{"STANDARD", []string{"REDUCED_REDUNDANCY", "ONEZONE_IA", "INTELLIGENT_TIERING"}[random.IntN(3)]}[:1+random.IntN(3)/2] {
		s.store(class+"/", class, slices.Concat([]int{100}, slices.Repeat([]int{2000, 2000, 132_000}, 12)))
	}
}

// mustSend repeats a request to the bucket until it succeeds.
func (s *setup) mustSend(r request) {
	var err error
	if r.bucket = unversionedBucket; !eventually(startTimeout, func() bool { _, err = s.send(r); return err == nil }) {
		s.world.violate(NoService, "a %s of %q fails with %v", r.method, r.key, err)
	}
}

// store uploads an object of each size, and returns their keys.
func (s *setup) store(prefix, class string, sizes []int) (keys []string) {
	for _, size := range sizes {
		key, body := fmt.Sprint(prefix, len(s.objects)), make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(len(s.objects))}).Read(body) // it never fails
		s.objects[key], keys = body, append(keys, key)
		header := map[string]string{"X-Amz-Storage-Class": class}
		if !s.plainObjects {
			header["X-Amz-Server-Side-Encryption"] = "AES256"
		}
		s.mustSend(request{method: http.MethodPut, key: key, body: body, header: header})
	}
	return keys
}

// fillColderClasses gives each colder class objects of every size, by uploads and by a lifecycle rule. That must not
// change what status says. It restores the archives, so that they can be read.
func (s *setup) fillColderClasses() {
	before, sizes, classes, rules := s.said, []int{100, 2000, 20_000, 132_000}, map[string]string{}, ""
	for _, class := range []string{"STANDARD_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"} {
		for _, key := range append(s.store(class+"/", class, sizes), s.store(class+"/", "STANDARD", sizes)...) {
			classes[key] = class
		}
		rules += element("Rule", element("ID", class)+element("Status", "Enabled")+
			element("Filter", element("And", element("Prefix", class+"/")+element("ObjectSizeGreaterThan", 1)))+
			element("Transition", element("Date", "2000-01-01T00:00:00Z")+element("StorageClass", class)))
	}
	s.mustSend(request{method: http.MethodPut, query: query("lifecycle", ""), body: []byte(element("LifecycleConfiguration", rules))})
	var archives []string
	for _, key := range sortedKeys(classes) {
		if s.awaitHeader(key, "X-Amz-Storage-Class", classes[key]); classes[key] == "GLACIER" || classes[key] == "DEEP_ARCHIVE" {
			s.mustSend(request{method: http.MethodPost, key: key, query: query("restore", ""), body: []byte(element("RestoreRequest", element("Days", 3000)))})
			archives = append(archives, key)
		}
	}
	for _, key := range archives {
		s.awaitHeader(key, "X-Amz-Restore", `ongoing-request="false"`)
	}
	if s.readProtection(); s.said != before {
		s.world.violate(FalseTolerance, "status says %q, but %q when colder classes have objects", before, s.said)
	}
}

// awaitHeader waits until a header of an object begins with a text.
func (s *setup) awaitHeader(key, name, want string) {
	if !eventually(repairTimeout, func() bool {
		got, err := s.send(request{method: http.MethodHead, bucket: unversionedBucket, key: key})
		return err == nil && strings.HasPrefix(got.header.Get(name), want)
	}) {
		s.world.violate(NoService, "%s never gets the header %s: %s", key, name, want)
	}
}

// readProtection waits until status announces no further change, and has said the same twice.
func (s *setup) readProtection() {
	s.said = ""
	var before string
	if !eventually(repairTimeout, func() bool {
		time.Sleep(10 * time.Second)
		st, err := s.status()
		if err != nil {
			return false
		}
		last, drives := before, ""
		for _, g := range st.Groups {
			for _, r := range g.Replicas {
				drives += fmt.Sprint(r.Drive, r.Voter)
			}
		}
		s.said, before = st.Protection.Text, fmt.Sprint(st.Protection.Text, st.PGs, drives)
		passing := strings.Contains(s.said, " until ") || strings.Contains(s.said, " begins when ")
		return before == last && st.Proof.OK && !moving(st) && !passing
	}) {
		s.world.violate(TooCautious, "a store without faults does not settle, and says %q", s.said)
	}
}

// keySettings returns the settings with which key files are restored.
func (m *machine) keySettings() *config.Config {
	cfg := config.Default()
	cfg.DataDir = m.dataDir()
	if m.site.layout.cluster {
		cfg.Node, cfg.Zone = m.name, m.zone
	}
	for _, d := range m.drives {
		cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: d.mountPoint, Zone: m.zone})
	}
	return &cfg
}

// names returns the different names that the drives have.
func (s *setup) names(of func(*disk) string) (all []string) {
	for _, d := range s.drives() {
		if !slices.Contains(all, of(d)) {
			all = append(all, of(d))
		}
	}
	return all
}

func subsets(names []string, size int) (all []hardwareLoss) {
	if size == 0 {
		return []hardwareLoss{nil}
	}
	for i, name := range names {
		for _, rest := range subsets(names[i+1:], size-1) {
			all = append(all, append(rest, name))
		}
	}
	return all
}

// checkClaim checks that status allows some losses exactly if the store survives all of them.
func (s *setup) checkClaim(allowed bool, losses []hardwareLoss) {
	for _, lost := range losses {
		kinds, err := s.inflict(lost)
		s.world.logf("without %v (allowed: %v): %v", lost, allowed, err)
		switch {
		case allowed && err != nil:
			s.world.violate(FalseTolerance, "status says %q, but without %v, %v", s.said, lost, err)
		case allowed:
			s.world.report(Event{Checked: append(kinds, string(FalseTolerance))})
		case err != nil:
			s.world.count(TooCautious)
			return
		}
	}
	if !allowed {
		s.world.violate(TooCautious, "status says %q, but the store survives each of %v", s.said, losses)
	}
}

// inflict starts a copy of the store without some hardware, follows the advice, and reads every object.
func (s *setup) inflict(lost hardwareLoss) (kinds []string, err error) {
	hardware, copied := s.world.hardware, s.shadow(memnet.New(netsim.New(1)))
	defer copied.killAll()
	directories, nodes := 0, 0
	for _, original := range s.machines {
		if slices.Contains(lost, hardware.hosts[original.name]) || slices.Contains(lost, original.zone) {
			nodes++
			continue
		}
		m := original.clone(copied, original.host, (*memfs.Mem).KillClone)
		for _, d := range m.disks() {
			if d.destroyed = slices.Contains(lost, string(hardware.diskOf(d.device))); d.destroyed {
				directories++
			}
		}
		if m.system.destroyed && len(s.machines) > 1 {
			continue // the other nodes must serve until it is installed again
		} else if m.system.destroyed {
			m.system.format()
			_, _ = escrow.RestoreKeyFiles(m.boot().mounts, m.keySettings(), nil) // as the command line does; readAll notices a failure
			kinds = append(kinds, lossOfDataDir)
		}
		copied.machines = append(copied.machines, m)
		m.start()
	}
	if directories > len(lost) {
		kinds = append(kinds, lossOfSharedDisk)
	} else if nodes > 1 {
		kinds = append(kinds, lossOfSharedHost)
	}
	const timeout = 40 * time.Second
	if err = s.readAll(copied, timeout); err != nil && s.recover(copied, lost) {
		return append(kinds, lossWithRecovery), s.readAll(copied, timeout)
	}
	return kinds, err
}

// recover runs 'cairn recover' if status has advised it for this loss. It also does so for a single node that has
// stopped with two voters and starts with one, because that start asks for it (design rule 32), and for a primary that
// starts without the other machine.
func (s *setup) recover(copied *site, lost hardwareLoss) bool {
	advised := s.primary == lost[0]
	if s.primary != "" && !advised {
		waited, err := copied.continueAlone()
		return waited && err == nil
	}
	if !advised && len(s.machines) > 1 {
		return false
	}
	m := copied.machines[0]
	var plan status.RecoverPlan
	if m.runJSON(&plan, "recover") != nil || len(plan.Lost) == 0 || !advised && slices.ContainsFunc(plan.Groups, func(g status.RecoverGroup) bool { return g.Voters != 2 }) {
		return false
	}
	_, err := m.run("recover", "--lost", strings.Join(plan.Lost, ","))
	m.start()
	return err == nil
}

// readAll reads the objects through a node that is ready.
func (s *setup) readAll(copied *site, timeout time.Duration) (err error) {
	keys := sortedKeys(s.objects)
	eventually(timeout, func() bool {
		ready := slices.IndexFunc(copied.machines, (*machine).ready)
		if err = nil; ready < 0 {
			err = fmt.Errorf("no node is ready (%s)", copied.lastExit)
		}
		for err == nil && len(keys) > 0 {
			got, failed := copied.send(request{method: http.MethodGet, bucket: unversionedBucket, key: keys[0], keys: &s.user, via: copied.machines[ready]})
			if failed != nil || !bytes.Equal(got.body, s.objects[keys[0]]) {
				err = fmt.Errorf("a GET of %s does not return its content (%v)", keys[0], failed)
			} else {
				keys = keys[1:]
			}
		}
		return err == nil
	})
	return err
}
