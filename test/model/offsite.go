package model

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

// The buckets at the provider. A step names one of them instead of a bucket of the store.
const (
	backupBucket = "safe"
	tierBucket   = "cold"
)

// offsiteState is the provider, and the stores that use it. A history that has it consists only of off-site operations.
type offsiteState struct {
	cloud      *cloud
	passphrase string          // the value of that flag
	stores     []*offsiteStore // that exist: the site of the script, or its restored successor, and at most one more
	destroyed  []*offsiteStore
	sitesMade  int
	faulty     bool                 // the provider has a fault that "heal-cloud" ends
	lossAt     map[string]time.Time // by bucket: when it has last lost a file permanently
	drilled    map[string]int       // by round: cloud.deletes at its last drill
	needed     map[string]bool      // by bucket: it may have had the only copy of some data
}

// offsiteStore is a store with a site at the provider.
type offsiteStore struct {
	*site
	label    string // a clone has the name of its original
	ledger   ledger
	backupTo string   // a bucket at the provider; empty: none
	tierTo   string   // likewise
	opened   []string // the buckets whose key it has
	// mayBeRemote is true from a restore or the start of a tier until all data is seen to be at home.
	mayBeRemote bool
	isRestored  bool // it may lack a local copy of any object, and not only of those of a tier
	unconfirmed bool
	recalls     []time.Time // when the data of its tier was told to move elsewhere
}

func (s *offsiteStore) String() string {
	if s == nil {
		return "the command line"
	}
	return s.label
}

// offsiteCall is an off-site step while it runs. Its site is that of its store.
type offsiteCall struct {
	*call
	*offsiteState
	store *offsiteStore
}

func offsiteOperations() []operation {
	op := func(name, commands string, run func(*offsiteCall) error) operation {
		return operation{name: name, feature: offsite, commands: commands, run: onOffsiteStore(run)}
	}
	return []operation{
		op("change-objects", "", changeObjects),
		op("rotate-keys", "keys rotate", rotateKeys),
		op("crash-store", "", crashStore),
		op("read-objects", "", readObjects),
		op("pass-days", "", passDays),
		op("outlast-retention", "", outlastRetention),
		op("start-backup", "site add,backup start", startBackup),
		op("stop-backup", "backup stop", stopBackup),
		op("disturb-round", "", disturbRound),
		op("overwrite-for-months", "", overwriteForMonths),
		op("forget-store", "backup forget", forgetStore),
		op("start-tier", "media", startTier),
		op("disturb-move", "", disturbMove),
		op("move-without-rounds", "", moveWithoutRounds),
		op("retrieve-archive", "", retrieveArchive),
		op("end-tier", "media", endTier),
		op("drill-round", "", drillRound),
		op("restore-store", "restore store", restoreStore),
		op("rehearse-restore", "", rehearseRestore),
		op("restore-own-metadata", "", restoreOwnMetadata),
		op("restore-before-move", "", restoreBeforeMove),
		op("confirm-store", "confirm", confirmStore),
		op("clone-store", "", cloneStore),
		op("destroy-store", "", destroyStore),
		op("fail-cloud", "", failCloud),
		op("damage-files", "", damageFiles),
		op("lose-file", "", loseFile),
		op("heal-cloud", "", healCloud),
	}
}

// onOffsiteStore gives an odd variant to the second store, if there is one.
func onOffsiteStore(run func(*offsiteCall) error) func(*call) error {
	return func(c *call) error {
		if c.offsite == nil {
			c.beginOffsite(c.site)
		}
		store := c.offsite.stores[c.choose(2)%len(c.offsite.stores)]
		c.site = store.site
		err := run(&offsiteCall{c, c.offsite, store})
		c.reportCloud()
		return err
	}
}

// beginOffsite starts the provider. The store encrypts no objects itself, so only the repository hides them.
func (w *world) beginOffsite(s *site) {
	w.offsite = &offsiteState{
		cloud: w.startCloud(), passphrase: "@" + w.writeFile("passphrase", "a passphrase that is long enough"),
		lossAt: map[string]time.Time{}, drilled: map[string]int{}, needed: map[string]bool{},
	}
	store := &offsiteStore{site: s, label: s.name}
	w.offsite.stores = []*offsiteStore{store}
	w.offsite.admit(store, mayPrune)
	s.plainObjects = true
	s.stopAll()
	store.resume()
	rule := "<LifecycleConfiguration><Rule><ID>aging</ID><Status>Enabled</Status><Filter><Prefix>aging/</Prefix></Filter>" +
		"<Transition><Days>1</Days><StorageClass>" + tierClass + "</StorageClass></Transition></Rule></LifecycleConfiguration>"
	_, err := s.send(request{method: http.MethodPut, bucket: ledgerUnversioned})
	err = errors.Join(err, s.createBucket(ledgerVersioned), s.configureBucket(ledgerUnversioned, "lifecycle", rule))
	_, addErr := s.run("site add", append(w.cloudFlags(), cloudName, "--kind", "s3")...)
	if err = errors.Join(err, addErr); err != nil {
		w.violate(NoService, "%s cannot be prepared for a backup: %v", s.name, err)
	}
}

func (w *world) cloudFlags() []string {
	keys := w.offsite.cloud.keys
	return []string{
		"--endpoint", "http://" + cloudName + ":9000", "--no-tls",
		"--access-key", keys.AccessKey, "--secret-key-file", w.writeFile("cloud.secret", keys.SecretKey),
	}
}

// admit tells the provider which hosts a store has, and what it may do.
func (o *offsiteState) admit(s *offsiteStore, r rights) {
	s.unconfirmed = r == mayLease
	o.cloud.change(func() {
		o.cloud.rights[s] = r
		for _, m := range s.machines {
			o.cloud.users[m.host] = s
		}
	})
}

// reportCloud reports what the provider has seen.
func (w *world) reportCloud() {
	broken, checked := w.offsite.cloud.takeFindings()
	for _, f := range broken {
		w.refute(f.Check, "%s", f.Detail)
	}
	if slices.Sort(checked); len(checked) > 0 {
		w.report(Event{Checked: slices.Compact(checked)})
	}
}

// finishOffsite ends an off-site history. Each store must serve its objects, and each bucket must restore the rounds at
// both ends of its list.
func (w *world) finishOffsite() {
	o := w.offsite
	o.heal()
	for _, s := range o.stores {
		s.auditLedger()
	}
	for _, bucket := range []string{backupBucket, tierBucket} {
		rounds := w.listedRounds(bucket)
		for i, r := range rounds {
			if deletes, drilled := o.drilled[r.name()]; (i == 0 || i == len(rounds)-1) && (!drilled || deletes < o.cloud.deleted()) {
				w.drillRound(r)
			}
		}
	}
	w.reportCloud()
}

func (s *site) stopAll() {
	for _, m := range s.machines {
		m.stop()
	}
}

func (s *site) cutAllPower() {
	for _, m := range s.machines {
		m.kill(afterPowerCut)
	}
}

// resume starts a store, and waits until it accepts writes. These also confirm its date.
func (s *offsiteStore) resume() {
	s.startAndWait()
	for _, m := range s.machines {
		var err error
		if !eventually(startTimeout, func() bool { err = m.probe(unversionedBucket, m.name, 100); return err == nil }) {
			s.world.violate(NoService, "%v has started, but %v. %s", s, err, s.lastExit)
		}
	}
}

// change sends a request, and returns when it has taken effect.
func (s *offsiteStore) change(r request) (response, span) {
	time.Sleep(time.Millisecond)
	began := time.Now()
	resp, err := s.send(r)
	if err != nil {
		s.world.violate(NoProgress, "%v has no fault of its own, but a %s of %s fails with %v", s, r.method, r.key, err)
	}
	defer time.Sleep(time.Millisecond)
	return resp, span{began, time.Now()}
}

// putEntry stores an object, or a delete marker if its size is 0, and returns its index in the ledger.
func (s *offsiteStore) putEntry(e ledgerEntry) int {
	r := request{method: http.MethodDelete, bucket: e.bucket, key: e.key}
	if e.size > 0 {
		r.method, r.body, r.header = http.MethodPut, e.content(), map[string]string{"X-Amz-Meta-Note": e.key}
	}
	if e.class != "" {
		r.header["X-Amz-Storage-Class"] = e.class
	}
	resp, written := s.change(r)
	e.id, e.written = resp.versionID(), written
	for i, old := range s.ledger {
		if old.exists() && old.bucket == e.bucket && old.key == e.key && old.id == e.id {
			s.ledger[i].deleted = e.written
		}
	}
	s.ledger = append(s.ledger, e)
	return len(s.ledger) - 1
}

func (s *offsiteStore) deleteEntry(i int) {
	_, s.ledger[i].deleted = s.change(s.ledger[i].request(http.MethodDelete))
}

// putMovable stores an object that belongs to a tier.
func (c *offsiteCall) putMovable(class string) int {
	size := c.ref.uniqueSize(shardedBytes)
	return c.store.putEntry(ledgerEntry{bucket: ledgerVersioned, key: fmt.Sprint(secretWord, size), size: size, class: class})
}

// changeObjects writes, overwrites and deletes some objects. With its second choice, it deletes all of them first.
func changeObjects(c *offsiteCall) error {
	s := c.store
	if c.choose(5) == 4 {
		for i := range s.ledger {
			if s.ledger[i].exists() {
				s.deleteEntry(i)
			}
		}
	}
	for range 4 {
		e := ledgerEntry{bucket: draw(c.call, ledgerVersioned, ledgerUnversioned), key: secretWord + draw(c.call, "a", "a/", "m/n", "z")}
		switch i, kind := c.random.IntN(len(s.ledger)+1), c.random.IntN(10); {
		case kind < 2 && i < len(s.ledger) && s.ledger[i].exists():
			s.deleteEntry(i)
			continue
		case kind == 2:
			e.bucket = ledgerVersioned
		case kind == 3:
			e.bucket, e.key, e.aging, e.size = ledgerUnversioned, "aging/"+e.key, true, c.ref.uniqueSize(shardedBytes)
		default:
			e.class = draw(c.call, "", tierClass)
			e.size = c.ref.uniqueSize(draw(c.call, 100, 5_000, 5_000, 70_000, shardedBytes, shardedBytes, shardedBytes, 1_100_000))
		}
		s.putEntry(e)
	}
	return nil
}

func rotateKeys(c *offsiteCall) error { return c.do("keys rotate", oneOf(c.call, "store", "metadata")) }

func crashStore(c *offsiteCall) error {
	c.store.cutAllPower()
	c.store.resume()
	return nil
}

func readObjects(c *offsiteCall) error {
	c.store.auditLedger()
	return nil
}

// auditLedger checks all objects of a store. While the provider has a fault, those that depend on it may return 503, or
// break off. It returns whether any read has needed the provider.
func (s *offsiteStore) auditLedger() (remote bool) {
	w, o := s.world, s.world.offsite
	reads := o.cloud.packReads(s)
	for _, e := range s.ledger.heldBy(s.site, span{time.Now(), time.Now()}, Lost) {
		err := s.readEntry(e)
		switch {
		case err == nil:
		case !o.faulty || !s.mayBeRemote || (!s.isRestored && !e.movable()):
			if !eventually(time.Minute, func() bool { err = s.readEntry(e); return err == nil }) {
				w.violate(Unreadable, "%v cannot read %v: %v", s, e, err)
			}
		case statusOf(err) != http.StatusServiceUnavailable && !errors.Is(err, io.ErrUnexpectedEOF):
			w.refute(WrongResponse, "the provider has a fault, and %v responds to a read of %v with %v, want 503", s, e, err)
		default:
			w.report(Event{Checked: []string{refusedRead}})
		}
	}
	return o.cloud.packReads(s) > reads
}

// passDays switches all stores off, because days of heartbeats would be expensive. Afterwards, their rounds are due.
func passDays(c *offsiteCall) error {
	c.passDays(oneOf(c.call, 2, 1, 4, 33))
	return nil
}

// outlastRetention lets everything expire that the stores no longer need. The first rounds are the proof of that.
func outlastRetention(c *offsiteCall) error {
	c.passDays(2)
	c.passDays(33)
	return nil
}

func (c *offsiteCall) passDays(days int) {
	for _, s := range c.stores {
		s.stopAll()
	}
	time.Sleep(time.Duration(days)*calendarDay + time.Hour)
	for _, i := range c.random.Perm(len(c.stores)) {
		s, serial := c.stores[i], c.cloud.lastSerial()
		if s.resume(); s.backupTo != "" && !s.unconfirmed && !c.faulty {
			s.awaitRound(s.backupTo, serial)
		}
		time.Sleep(10 * time.Second) // for the rounds of tiers, and the pruning
		c.checkLeftBuckets(s, serial)
	}
}

// checkLeftBuckets requires that a store has written manifests only to the buckets that it uses, after a serial number.
func (c *offsiteCall) checkLeftBuckets(s *offsiteStore, after int) {
	isNew := func(m manifest) bool { return m.by == s && m.serial > after && !m.onlyKeepsPacks() } // which has no keys
	for _, bucket := range []string{backupBucket, tierBucket} {
		if bucket == s.backupTo || bucket == s.tierTo || !slices.Contains(s.opened, bucket) {
			continue
		}
		if slices.ContainsFunc(c.cloud.manifests(bucket), isNew) {
			c.refute(LeftBucketWritten, "%v has left %s, but still writes there", s, bucket)
		}
		c.count(LeftBucketWritten)
	}
}

// awaitRound requires that the store writes a round after a serial number of the provider.
func (s *offsiteStore) awaitRound(bucket string, after int) {
	written := func(m manifest) bool { return m.by == s && m.isRound() && m.serial > after }
	if !eventually(progressTimeout, func() bool { return slices.ContainsFunc(s.world.offsite.cloud.manifests(bucket), written) }) {
		out, _ := s.run("status")
		s.world.violate(NoProgress, "the provider works, but %v writes no round to %s: %s", s, bucket, out)
	}
}
