package model

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// manifests returns the manifests of one of a drive's metadata stores. The current one has the highest name.
func (d *disk) manifests(store string) []string {
	return filter(d.files(path.Join(d.mountPoint, store)), func(name string) bool { return strings.HasPrefix(path.Base(name), "MANIFEST-") })
}

// rotFile changes a bit in the middle of a file, and one at its end.
func (d *disk) rotFile(name string) error {
	info, err := d.mem.Stat(name)
	if err != nil {
		return err
	}
	return errors.Join(d.mem.XorByte(name, info.Size()/2, 1), d.mem.XorByte(name, info.Size()-1, 1))
}

// rotAndVerify damages a file that no request reads. A verification must notice that.
func (c *call) rotAndVerify(d *disk, name string) error {
	var report status.Report
	err := errors.Join(d.rotFile(name), c.site.runJSON(&report, "verify"))
	if err == nil && report.Found == 0 {
		c.refute(FalseHealthy, "verify finds no problem at %s, but %s is corrupt", c.site.name, name)
	}
	return err
}

// rotMetadata damages the manifest of a drive's metadata. The store must heal after a verification.
func rotMetadata(c *call) error {
	d, ok := c.pickDrive()
	if !ok || !c.site.calm() {
		return errSkip
	}
	manifests := d.manifests(oneOf(c, "state", "raftlog"))
	if len(manifests) == 0 || !c.site.allowDamage(d) {
		return errSkip
	}
	return c.rotAndVerify(d, slices.Max(manifests))
}

// rotIndex damages the manifest of a drive's index. cairn rebuilds the index from the extents, so this excuses no loss.
func rotIndex(c *call) error {
	d, ok := c.pickDrive()
	if !ok || !c.site.calm() || len(d.manifests("index")) == 0 {
		return errSkip
	}
	c.site.disturb()
	return c.rotAndVerify(d, slices.Max(d.manifests("index")))
}

// truncateTables empties the tables of a drive's metadata while its machine is stopped, or damages their first bytes,
// without which an encrypted file cannot be read either. That costs its replicas, but the drive and its shards must
// stay in use.
func truncateTables(c *call) error {
	d, ok := c.pickDrive()
	if !ok || !c.site.calm() || !c.site.allowDamage(d) {
		return errSkip
	}
	d.machine.stop()
	store, onlyHeaders := oneOf(c, "state", "raftlog"), oneOf(c, false, true)
	headerByte := oneOf[int64](c, 20, 2) // in the counter or the magic
	for _, name := range d.files(path.Join(d.mountPoint, store)) {
		switch {
		case path.Ext(name) != ".sst":
		case onlyHeaders:
			c.site.damage.rotten[d] = true
			_ = d.mem.XorByte(name, headerByte, 1) // an unfinished table can be shorter
		default:
			f, err := d.mem.Create(name, "")
			if err != nil {
				return err
			}
			_ = f.Close()
		}
	}
	c.site.startAndWait()
	if !eventually(repairTimeout, func() bool { st, err := c.site.status(); return err == nil && healthy(st) }) {
		c.violate(NoProgress, "%s does not heal after the tables on %s were damaged", c.site.name, d.mountPoint)
	}
	return nil
}

// rotLogHeader kills a machine, and damages the first bytes of the newest encrypted WAL of a drive's Raft log. A replica
// that took it for empty would forget entries and votes, so the start must set it aside.
func rotLogHeader(c *call) error {
	d, ok := c.pickDrive()
	if !ok || !c.site.encryptedMetadata || !c.site.calm() || !c.site.allowDamage(d) {
		return errSkip
	}
	setAside := func() int {
		return len(filter(d.files(d.mountPoint), func(name string) bool { return strings.Contains(name, "/"+aside.Prefix) }))
	}
	before := setAside()
	d.machine.kill((*memfs.Mem).KillClone)
	logs := filter(d.files(path.Join(d.mountPoint, "raftlog")), func(name string) bool {
		info, err := d.mem.Stat(name)
		return err == nil && path.Ext(name) == ".log" && info.Size() > 512 // a shorter one may have no record
	})
	if len(logs) == 0 {
		c.site.startAndWait()
		return errSkip
	}
	c.site.damage.rotten[d] = true
	err := d.mem.XorByte(slices.Max(logs), 2, 1) // in the magic
	c.site.startAndWait()
	if !eventually(repairTimeout, func() bool { st, err := c.site.status(); return err == nil && healthy(st) }) {
		c.violate(NoProgress, "%s does not heal after a WAL on %s was damaged", c.site.name, d.mountPoint)
	} else if setAside() <= before {
		c.refute(FalseHealthy, "%s is healthy, but has not set aside the damaged WAL on %s", c.site.name, d.mountPoint)
	}
	return err
}

// rotStoppedManifests damages the manifests and the keys of the metadata files of a stopped machine. Their mirrors are
// intact, so this excuses no loss.
func rotStoppedManifests(c *call) (err error) {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.calm() {
		return errSkip
	}
	m.stop()
	for _, d := range m.drives {
		keys := filter(d.files(d.mountPoint), func(name string) bool { return name == path.Join(d.mountPoint, vfsx.FileKeysName) })
		for _, name := range slices.Concat(keys, d.manifests("state"), d.manifests("raftlog")) {
			err = errors.Join(err, d.rotFile(name))
		}
	}
	c.site.startAndWait()
	return err
}

// rotKeyFile damages a key in a data directory. A verification must repair it. This excuses no loss either.
func rotKeyFile(c *call) error {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.calm() {
		return errSkip
	}
	name, ok := pick(c, filter(m.system.files(m.dataDir()), func(name string) bool { return path.Ext(name) == ".key" || path.Base(name) == "node.pem" }))
	if !ok {
		return errSkip
	}
	want, err := vfsx.ReadAtMost(m.system.mem, name, 1<<20)
	err = errors.Join(err, m.system.rotFile(name), c.do("verify"))
	if got, _ := vfsx.ReadAtMost(m.system.mem, name, 1<<20); err == nil && !bytes.Equal(got, want) {
		c.refute(FalseHealthy, "verify finds no problem at %s, but %s is still corrupt", c.site.name, name)
	}
	m.stop()
	c.site.startAndWait()
	return err
}

// rotSmallFiles damages or removes small files of a stopped machine, each of which has a second source. The start must
// repair them, so this excuses no loss, and the keys must stay the same.
func rotSmallFiles(c *call) (err error) {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.calm() {
		return errSkip
	}
	m.stop()
	named := func(d *disk, dir string, patterns ...string) []string {
		return filter(d.files(dir), func(name string) bool {
			return slices.ContainsFunc(patterns, func(pattern string) bool { ok, _ := path.Match(path.Join(dir, pattern), name); return ok })
		})
	}
	remove, keys := oneOf(c, false, true), map[string][]byte{}
	for _, d := range m.drives {
		for _, name := range named(d, d.mountPoint, "drive.json") {
			if remove {
				err = errors.Join(err, d.mem.Remove(name))
			} else {
				err = errors.Join(err, d.rotFile(name))
			}
		}
		for _, name := range named(d, d.mountPoint, "state/marker.*", "raftlog/marker.*") {
			err = errors.Join(err, d.mem.Remove(name))
		}
	}
	for _, name := range named(m.system, m.dataDir(), "drives.json", "node.json", vfsx.FileKeysName, "*.key") {
		if path.Ext(name) == ".key" {
			if len(c.site.machines) > 1 { // the drives of one node cannot open their copy
				continue
			}
			keys[name], _ = vfsx.ReadAtMost(m.system.mem, name, 100) // rotFile reports an error
		}
		err = errors.Join(err, m.system.rotFile(name))
	}
	c.site.startAndWait()
	for name, want := range keys {
		if got, _ := vfsx.ReadAtMost(m.system.mem, name, 100); !bytes.Equal(got, want) {
			c.violate(NoProgress, "the start of %s has not repaired %s", c.site.name, name)
		}
	}
	return err
}
