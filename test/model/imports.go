package model

import (
	"slices"
	"time"
)

// OldStoreChanged means that an import has removed, replaced or hidden a version in the old store before the operator has
// chosen that.
const OldStoreChanged Check = "old-store-changed"

// importState is the state of the import of the old store into the first site.
type importState struct {
	started    bool
	running    bool
	switched   bool       // the operator has declared that no client writes to the old store
	chosen     bool       // the operator has run the command that starts a write-back, even if it has failed
	writesBack bool       // the import has begun without --no-write-back
	late       []*version // written there after that, and not merged
	merging    bool       // a finish with --merge-late may still be under way
}

func startImport(c *call) error {
	old, to := c.world.site(oldStore), c.sites[0]
	if old == nil || c.imports.started {
		return errSkip
	}
	c.imports.started, c.imports.running = true, true
	c.ref.addFlow(oldStore, to.name, importedBucket, true)
	args := append(old.credentialFlags(), "--no-users", "--timeout", "30s")
	if c.imports.writesBack = oneOf(c, true, false); !c.imports.writesBack {
		args = append(args, "--no-write-back")
	}
	_, err := to.run("import start", args...)
	return err
}

func switchImport(c *call) error {
	if !c.imports.running || c.imports.switched {
		return errSkip
	}
	c.checkOldStoreUnchanged()
	c.imports.chosen = c.imports.writesBack
	_, err := c.sites[0].run("import switched")
	c.imports.switched = err == nil
	return err
}

// checkOldStoreUnchanged checks that the old store has all that its own clients have written, and nothing above it.
func (w *world) checkOldStoreUnchanged() {
	if !w.imports.started || w.imports.chosen {
		return
	}
	byKey, err := w.site(oldStore).listVersions(importedBucket)
	if err != nil {
		return
	}
	w.count(OldStoreChanged)
	own := filter(w.ref.versions, func(v *version) bool { return v.origin == oldStore && v.bucket == importedBucket })
	for _, key := range sortedKeys(byKey) {
		for _, e := range byKey[key] {
			if !slices.ContainsFunc(own, e.mayShow) {
				w.refute(OldStoreChanged, "the old store lists version %s of %s, which none of its clients has written", e.VersionID, key)
			}
		}
	}
	for _, v := range own {
		listed := slices.ContainsFunc(byKey[v.key], func(e entry) bool { return e.mayShow(v) })
		if !listed && w.ref.required(v, oldStore) {
			w.refute(OldStoreChanged, "the old store no longer lists %v", v)
		}
	}
}

// mayShow reports whether an entry can be that of a version. A write without a response has no known ID.
func (e entry) mayShow(v *version) bool {
	sameID := v.id == "" || v.id == e.VersionID
	return sameID && v.key == e.Key && v.marker == e.marker() && (v.marker || v.size == e.Size)
}

// compareImport checks the claim of a comparison that finds no problem.
func compareImport(c *call) error {
	if !c.imports.running {
		return errSkip
	}
	c.checkOldStoreUnchanged()
	if _, err := c.sites[0].run("import compare"); err != nil {
		return err
	}
	return c.checkImported("a comparison has found no problem")
}

// checkImported refutes a claim unless the first site has all that the old store must have.
func (c *call) checkImported(claim string) error {
	r, to := c.ref, c.sites[0]
	found, err := to.auditBucket(importedBucket)
	for _, v := range r.versions {
		if err == nil && v.origin == oldStore && r.required(v, oldStore) && !found.has(v) && (!r.mayLack(v, to.name) || !v.marker && slices.Contains(c.imports.late, v)) {
			c.refute(FalseImport, "%s, but %s lacks %v", claim, to.name, v)
		}
	}
	return err
}

// checkWritesAreVisible checks that no delete marker of the old store hides a write at the first site. It skips keys
// that lack a version, which may have been between the two.
func (c *call) checkWritesAreVisible() {
	r, to := c.ref, c.sites[0]
	if r.clocksWrong {
		return
	}
	found, err := to.auditBucket(importedBucket)
	if err != nil {
		return
	}
	for _, marker := range found.sorted(r) {
		all := r.versionsOf(marker.bucket, marker.key)
		n := len(all)
		if !marker.marker || marker.origin != oldStore || n < 2 || all[n-1] != marker || len(filter(all, found.has)) < n {
			continue
		}
		write := all[n-2]
		mayBeNewer := func(v *version) bool { return !r.precedes(v, write) }
		if write.origin == to.name && !write.marker && r.precedes(write, marker) && !slices.ContainsFunc(all[:n-2], mayBeNewer) {
			c.refute(FalseImport, "%s has imported %v, which hides its own %v", to.name, marker, write)
		}
	}
}

// endImport cancels the import, or finishes it and checks its report.
func endImport(c *call) error {
	r, to := c.ref, c.sites[0]
	if !c.imports.running {
		return errSkip
	}
	defer c.checkOldStoreUnchanged()
	if c.choose(8) == 0 {
		c.imports.running = false
		for _, s := range c.sites { // the versions that were not copied disappear
			r.abandoned[[2]string{s.name, importedBucket}] = true
		}
		_, err := to.run("import cancel", "--timeout", "1m")
		return err
	}
	args := []string{"--timeout", "1m"}
	if len(c.imports.late) > 0 && c.choose(2) == 0 {
		for _, v := range c.imports.late {
			v.on(to.name).deleted = time.Time{}
		}
		c.imports.late, args = nil, append(args, "--merge-late")
	}
	defer c.checkWritesAreVisible()
	if _, err := to.run("import finish", args...); err != nil {
		c.imports.merging = c.imports.merging || slices.Contains(args, "--merge-late")
		return err
	}
	c.imports.running, c.imports.switched = false, true
	return c.checkImported("the import has finished without problems")
}
