package model

// importState is the state of the import of the old store into the first site.
type importState struct {
	started  bool
	running  bool
	switched bool // the operator has declared that no client writes to the old store
}

func startImport(c *call) error {
	old, to := c.world.site(oldStore), c.sites[0]
	if old == nil || c.imports.started || to.format < newestFormat {
		return errSkip
	}
	c.imports.started, c.imports.running = true, true
	c.ref.addFlow(oldStore, to.name, importedBucket, true)
	args := append(old.credentialFlags(), "--no-users", "--timeout", "30s")
	_, err := to.run("import start", append(args, oneOf(c, nil, []string{"--no-write-back"})...)...)
	return err
}

func switchImport(c *call) error {
	if !c.imports.running || c.imports.switched {
		return errSkip
	}
	_, err := c.sites[0].run("import switched")
	c.imports.switched = err == nil
	return err
}

// endImport cancels the import, or finishes it and checks its report.
func endImport(c *call) error {
	r, to := c.ref, c.sites[0]
	if !c.imports.running {
		return errSkip
	}
	if c.choose(8) == 0 {
		c.imports.running = false
		for _, s := range c.sites { // the versions that were not copied disappear
			r.abandoned[[2]string{s.name, importedBucket}] = true
		}
		_, err := to.run("import cancel", "--timeout", "1m")
		return err
	}
	if _, err := to.run("import finish", "--timeout", "1m"); err != nil {
		return err
	}
	c.imports.running, c.imports.switched = false, true
	found, err := to.auditBucket(importedBucket)
	for _, v := range r.versions {
		if err == nil && v.origin == oldStore && r.required(v, oldStore) && !found.has(v) && !r.mayLack(v, to.name) {
			c.refute(FalseImport, "the import has finished without problems, but %s lacks %v", to.name, v)
		}
	}
	return err
}
