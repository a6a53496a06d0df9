package model

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/aside"
)

func (s *site) backupDir() string { return filepath.Join(s.world.dir, s.name+"-backup") }

// forStores applies a job to every store, as cron does. It is skipped only if it is skipped everywhere.
func (c *call) forStores(job func(*site) error) error {
	var results []error
	for _, s := range c.stores() {
		if err := job(s); !errors.Is(err, errSkip) {
			results = append(results, err)
		}
	}
	if len(results) == 0 {
		return errSkip
	}
	return errors.Join(results...)
}

func backUp(c *call) error {
	if c.site.backup.exists() && c.choose(5) > 0 {
		return errSkip
	}
	return c.forStores((*site).backUp)
}

func (s *site) backUp() error {
	st, _ := s.status() // without it, the backup is not known to have any drive
	began := time.Now()
	dir := s.backupDir() + ".new"
	must(os.RemoveAll(dir))
	if _, err := s.run("backup metadata", "--output", dir); err != nil {
		return err
	}
	must(os.RemoveAll(s.backupDir()))
	must(os.Rename(dir, s.backupDir()))
	// A restore of the previous backup may have brought back nodes that had left.
	s.backup = savepoint{at: began, changes: s.damage.changes, nodes: s.backup.nodes}
	for _, d := range s.drives() { // a new drive is recorded some seconds after its start
		if slices.ContainsFunc(st.Drives, func(r status.Drive) bool { return r.Path == d.mountPoint && r.State == "active" }) {
			s.backup.drives = append(s.backup.drives, d.device)
		}
	}
	for _, m := range s.machines {
		if !slices.Contains(s.backup.nodes, m.name) {
			s.backup.nodes = append(s.backup.nodes, m.name)
		}
	}
	return nil
}

// restoreMetadata loses or damages the metadata on all drives, and restores the backup as docs/failures/recovery.md describes.
// Drives that are unplugged come late.
func restoreMetadata(c *call) error {
	s := c.site
	if !s.backup.exists() || s.damage.permanent || slices.ContainsFunc(s.machines, func(m *machine) bool { return m.lost || m.leaving }) {
		return errSkip
	}
	// A restore needs a drive that the backup knows.
	known := func(d *disk) bool { return slices.Contains(s.backup.drives, d.device) && !d.retiring && !d.destroyed }
	if !slices.ContainsFunc(s.machines[0].drives, known) {
		return errSkip
	}
	c.beforeRollBack()
	for _, m := range s.machines {
		m.stop()
	}
	var args []string
	switch accident := c.choose(3); {
	case accident == 0 && !s.layout.cluster: // the operator only wants to go back
		args = []string{"--replace"}
	case accident == 1 && !s.layout.cluster && s.removeStateTables():
		s.startAndWait()
		s.machines[0].stop()
	default:
		for _, d := range s.drives() {
			_, _ = d.mem.RemoveTree(path.Join(d.mountPoint, "state")), d.mem.RemoveTree(path.Join(d.mountPoint, "raftlog")) // a new drive has none
		}
	}
	for _, m := range s.machines[1:] {
		m.start()
	}
	time.Sleep(time.Duration(len(s.machines)-1) * 2 * time.Second)
	c.ref.rollBack(s.name, s.backup.at, false)
	s.damage.dataLost, s.snapshot = true, savepoint{}
	err := s.restoreBackup(args...)
	c.ref.holdDeletes(s.name, err == nil)
	if err == nil {
		s.checkAccessHeld()
		_ = s.confirmAccess() // the next audit tries again
	}
	return err
}

// restoreBackup runs the restore, with --replace if that is demanded. It checks that the older metadata is kept.
func (s *site) restoreBackup(args ...string) error {
	m := s.machines[0]
	before := m.metadataTables()
	args = append(args, "--from", s.backupDir())
	for _, name := range s.backup.nodes { // the backup cannot know that they have left since
		if !slices.ContainsFunc(s.machines, func(m *machine) bool { return m.name == name }) {
			args = append(args, "--lost", name)
		}
	}
	_, err := m.run("restore metadata", args...)
	for _, name := range s.backup.nodes { // its removal was complete before the model has noticed that
		if i := slices.Index(args, name); i > 0 && err != nil && strings.Contains(err.Error(), `knows no other node "`+name+`"`) {
			args = slices.Delete(args, i-1, i+1)
			_, err = m.run("restore metadata", args...)
		}
	}
	if err != nil && strings.Contains(err.Error(), "--replace") {
		_, err = m.run("restore metadata", append(args, "--replace")...)
	}
	if s.restorePending = err != nil; err == nil {
		s.restored = true
		after := m.metadataTables()
		for _, id := range sortedKeys(before) {
			if after[id] == "" {
				s.world.refute(CopyDestroyed, "the restore at %s has deleted %s, which has newer metadata than the backup", s.name, before[id])
			}
		}
		s.startAndWait()
	}
	return err
}

// metadataTables returns the paths of the tables that a machine's drives have set aside, by their inodes.
// Opening a store may compact the others.
func (m *machine) metadataTables() map[string]string {
	tables := map[string]string{}
	for _, d := range filter(m.drives, (*disk).present) {
		for _, name := range d.files(d.mountPoint) {
			if id, err := d.mem.StatID(name); err == nil && strings.Contains(name, "/"+aside.Prefix) && strings.HasSuffix(name, ".sst") {
				tables[fmt.Sprint(d.device, "/", id.Inode)] = name
			}
		}
	}
	return tables
}

// removeStateTables removes one table of the state on each drive, and reports whether each had one.
func (s *site) removeStateTables() bool {
	for _, d := range s.drives() {
		tables := filter(d.files(path.Join(d.mountPoint, "state")), func(name string) bool { return strings.HasSuffix(name, ".sst") })
		if len(tables) == 0 || d.mem.RemoveTree(tables[0]) != nil {
			return false
		}
	}
	return true
}

func relink(c *call) error {
	if !c.site.damage.dataLost {
		return errSkip
	}
	return c.do("salvage relink")
}

// releaseSalvage releases the data that no row names, and follows the advice of a refusal. Without --force, success
// claims that no version lacks data.
func releaseSalvage(c *call) error {
	s := c.site
	if !s.damage.dataLost {
		return errSkip
	}
	out, err := s.run("salvage release")
	if err != nil && strings.Contains(err.Error(), "--force") && s.faultless() {
		_ = c.do("salvage relink") // it fails while objects lack data
		return c.do("salvage release", "--force")
	}
	if err != nil || !strings.HasPrefix(out, "released") || s.damage.permanent { // it does not look for corrupt bytes
		return err
	}
	for _, bucket := range s.world.buckets() {
		found, _ := s.auditBucket(bucket) // without a listing, there is nothing to check
		for _, v := range filter(found.sorted(c.ref), func(v *version) bool { return !v.marker && !v.kms }) {
			if _, err := s.read(v); codeOf(err) == "InternalError" && s.faultless() {
				c.world.refute(FalseRelease, "%s has released its unnamed data, but reading %v fails with %v", s.name, v, err)
			}
		}
	}
	return nil
}

// freeAside runs the command that status shows for something that was set aside. Nothing that clients see may change.
func freeAside(c *call) error {
	st, err := c.site.status()
	entry, ok := pick(c, st.SetAside)
	if err != nil || !ok {
		return errSkip
	}
	if err := c.do("aside delete", strings.TrimPrefix(entry.Command, "cairn aside delete ")); err != nil {
		return err
	}
	for _, d := range filter(c.site.drives(), (*disk).present) {
		if _, err := d.mem.Stat(entry.Path); err == nil && (entry.Node == "" || entry.Node == d.machine.name) {
			c.world.refute(NotFreed, "%s still exists after 'cairn aside delete'", entry.Path)
		}
	}
	return nil
}

// loseMajority destroys all but one of two or three drives or nodes, which all have the metadata, and recovers from the
// last one.
func loseMajority(c *call) error {
	s := c.site
	st, err := s.status()
	lost := len(s.drives()) - 1
	pair := lost == 1
	if lost != 2 && !pair || s.damage.changes > 0 || s.damage.dataLost || err != nil {
		return errSkip
	}
	if s.trust(st); !s.faultless() || len(s.affected()) > 0 {
		return errSkip
	}
	c.beforeRollBack()
	_ = cutPower(c)
	survivor := oneOf(c, s.drives()...)
	for _, d := range filter(s.drives(), func(d *disk) bool { return d != survivor }) {
		d.destroy()
		d.machine.lost = d.machine != survivor.machine
	}
	// STANDARD may have a copy on every drive, but 2+1 leaves only the objects that are in the metadata.
	shards, _ := parseTolerance(st.Plans[0].ShardsSurvive)
	for _, v := range c.ref.versions {
		survives := shards.drives >= lost || v.size <= storage.InlineBytesMax
		v.on(s.name).damaged = v.on(s.name).damaged || !survives || v.fewerCopies || c.ref.hasRule(v.bucket, anyRule)
	}
	s.damage.dataLost, s.snapshot = true, savepoint{}
	if s.layout.cluster {
		s.startAndWait()
	}
	err = s.recoverMetadata(draw(c, false, true))
	s.startAndWait()
	if err == nil && s.restored && len(c.ref.flows) == 0 { // a primary continues without a recovery
		return s.checkRecoveryHolds(c.Bucket, pair)
	}
	return err
}

// recoverMetadata carries out the plan of 'cairn recover', or repeats a restore that was refused. If
// interrupted is set, the operator of a cluster ends the first attempt early, and repeats it.
func (s *site) recoverMetadata(interrupted bool) error {
	m := filter(s.machines, func(m *machine) bool { return !m.lost })[0]
	if !s.layout.cluster || s.restorePending {
		m.stop()
	}
	if s.restorePending {
		return s.restoreBackup()
	}
	if waited, err := s.continueAlone(); waited { // this loses nothing
		return err
	}
	var plan status.RecoverPlan
	if err := m.runJSON(&plan, "recover"); err != nil {
		return err
	}
	s.restored = true
	if plan.Outdated { // this loses nothing
		_, err := m.run("recover", "--lost", strings.Join(plan.Lost, ","))
		return err
	}
	until := time.Now()
	for _, g := range plan.Groups {
		if g.Refused != "" {
			return errors.New(g.Refused)
		}
		if last := g.Left[0].Until; last != nil && last.Before(until) {
			until = *last
		}
	}
	if len(plan.Groups) == 0 && plan.From == "" {
		return errors.New("there is nothing to recover")
	}
	if s.world.ref.clocksWrong {
		until = s.world.began
	}
	// The plan shows the time of the last change that is left, and nothing older may be missing.
	s.world.ref.rollBack(s.name, until, false)
	s.damage.dataLost = true
	var args []string
	if plan.From != "" {
		args = append(args, "--from", plan.From)
	}
	if len(plan.Lost) > 0 {
		args = append(args, "--lost", strings.Join(plan.Lost, ","))
	}
	if interrupted && s.layout.cluster {
		_, _ = m.runWithin(150*time.Millisecond, "recover", args...)
	}
	_, err := m.run("recover", args...)
	return err
}

// loseDataDir empties a data directory, and restores its keys from the drives, or from an export and one drive.
func loseDataDir(c *call) error {
	s := c.site
	m, ok := pick(c, s.running())
	if !ok || !s.faultless() || s.damage.permanent || s.damage.reshaped || s.damage.dataLost {
		return errSkip
	}
	var exported *escrow.StartKeys
	var err error
	if c.choose(2) == 1 {
		if exported, err = s.running()[0].exportStartKeys(); err != nil {
			return err
		}
	}
	time.Sleep(30 * time.Second) // the drives store a new file within seconds
	if !s.faultless() {
		return errors.New("a machine has failed meanwhile")
	}
	m.stop()
	m.system.format()
	if exported != nil {
		m.keepOneShare()
	}
	var shares [][]byte
	for _, d := range filter(s.drives(), func(d *disk) bool { return d.machine != m }) {
		if f, err := d.mem.Open(path.Join(d.mountPoint, "keys.share")); err == nil {
			share, err := io.ReadAll(f)
			must(errors.Join(err, f.Close()))
			shares = append(shares, share)
		}
	}
	// The command 'restore keys' can only use the real file system, so this calls the function behind it.
	if exported != nil {
		_, err = exported.Restore(m.boot().mounts, m.keySettings())
	} else if _, err = escrow.RestoreKeyFiles(m.boot().mounts, m.keySettings(), shares); err == nil {
		c.report(Event{Command: "restore keys"})
	}
	s.startAndWait()
	return err
}
