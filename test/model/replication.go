package model

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"cairn/server/status"
)

func (c *call) pickOtherStore() (*site, bool) {
	return pick(c, filter(c.stores(), func(s *site) bool { return s != c.site }))
}

// credentialFlags returns the flags with which another store reaches this one.
func (s *site) credentialFlags() []string {
	return []string{
		"--endpoint", "http://" + s.name + ":9000", "--no-tls",
		"--access-key", s.root.AccessKey, "--secret-key-file", s.world.writeFile(s.name+".secret", s.root.SecretKey),
	}
}

func (s *site) register(other *site) error {
	_, err := s.run("site add", append(other.credentialFlags(), other.name, "--replace")...)
	return err
}

// replicate replicates a bucket to another site, in one or both directions.
func replicate(c *call) error {
	other, ok := c.pickOtherStore()
	if !ok {
		return errSkip
	}
	deletes := c.choose(2) == 0
	err := c.site.replicateTo(other, c.Bucket, deletes)
	if c.choose(2) == 0 {
		err = errors.Join(err, other.replicateTo(c.site, c.Bucket, deletes))
	}
	return err
}

func (s *site) replicateTo(other *site, bucket string, deletes bool) error {
	if err := s.register(other); err != nil {
		return err
	}
	args := []string{bucket, other.name}
	if deletes {
		args = append(args, "--deletes")
	}
	s.world.ref.addFlow(s.name, other.name, bucket, deletes) // before the command, which may work although it fails
	added := s.world.ref.flows[len(s.world.ref.flows)-1]
	_, err := s.run("replication add", args...)
	if err == nil {
		added.reportsReplicas = time.Now()
	}
	return err
}

// flows returns the replication rules of the step's bucket at its site.
func (c *call) flows() []*flow {
	return filter(c.ref.flows, func(f *flow) bool { return f.active() && f.from == c.site.name && f.bucket == c.Bucket })
}

func replicateDeletes(c *call) error {
	if len(c.flows()) == 0 {
		return errSkip
	}
	if c.choose(3) == 0 {
		return c.do("replication deletes", c.Bucket, "off")
	}
	for _, f := range c.flows() {
		c.ref.addFlow(f.from, f.to, f.bucket, true)
	}
	return c.do("replication deletes", c.Bucket, "on")
}

func resync(c *call) error {
	f, ok := pick(c, c.flows())
	if !ok {
		return errSkip
	}
	args := []string{c.Bucket}
	if c.choose(3) == 2 {
		args = append(args, "--deletes")
		for _, f := range filter(c.ref.flows, func(f *flow) bool { return f.from == c.site.name && f.carries(c.Bucket) }) {
			f.oldDeletes = true
		}
		c.ref.spreadDeletes()
	}
	return errors.Join(c.do("site test", f.to), c.do("replication resync", args...))
}

func stopReplication(c *call) error {
	f, ok := pick(c, c.flows())
	if !ok {
		return errSkip
	}
	if _, err := c.site.send(request{method: http.MethodDelete, bucket: c.Bucket, query: query("replication", "")}); err != nil {
		return err
	}
	for _, f := range c.flows() {
		f.end()
	}
	return c.do("site remove", f.to)
}

// setHome gives a bucket a home, moves that to another site, or removes it.
func setHome(c *call) error {
	f, ok := pick(c, c.flows())
	switch c.ref.everHomed = c.ref.everHomed || ok; {
	case !ok:
		return errSkip
	case c.choose(2) == 0:
		return c.do("replication failover", c.Bucket, "--to", f.to)
	}
	return c.do("replication home", c.Bucket, oneOf(c, "--here", "--here", "--none"))
}

// mirror makes the step's site the primary of another one.
func mirror(c *call) error {
	r := c.ref
	other, ok := c.pickOtherStore()
	if !ok || r.primary != "" {
		return errSkip
	}
	if err := errors.Join(c.site.register(other), other.register(c.site)); err != nil {
		return err
	}
	r.addFlow(c.site.name, other.name, "", true)
	r.addFlow(other.name, c.site.name, "", true)
	r.everMirrored = true
	err := c.do("replication mirror", other.name)
	r.setRoles(c.site.name, other.name, err == nil)
	return err
}

// stopMirror makes both stores independent. Each keeps what it has, and changes that have not arrived are never sent.
func stopMirror(c *call) error {
	r, here := c.ref, c.site.name
	if here != r.primary && here != r.secondary {
		return errSkip
	}
	if err := c.do("replication mirror", "--stop"); err != nil {
		r.roleUnknown = true
		return err
	}
	r.primary, r.secondary = "", ""
	for _, f := range filter(r.flows, func(f *flow) bool { return f.bucket == "" }) {
		f.end()
	}
	for _, bucket := range c.buckets() {
		if r.roleUnknown || slices.ContainsFunc(r.flows, func(f *flow) bool { return f.active() && f.to == here && f.carries(bucket) }) {
			continue
		}
		found, _ := c.site.auditBucket(bucket) // without a listing, there are no new obligations
		for v := range found {
			v.on(here).deleteSent = false
		}
	}
	return nil
}

// failOver moves the primary's role to the secondary. The manual promises that nothing is lost.
func failOver(c *call) error {
	r := c.ref
	from, to := c.world.site(r.primary), c.world.site(r.secondary)
	if from == nil {
		return errSkip
	}
	before := map[string]listing{}
	for _, bucket := range c.buckets() {
		before[bucket], _ = from.auditBucket(bucket) // without a listing, there is nothing to look for
	}
	var homes status.Homes
	if err := from.runJSON(&homes, "replication home"); err != nil {
		return err
	}
	if _, err := from.run("replication failover", "--to", to.name, "--timeout", "20s"); err != nil {
		r.setRoles(from.name, to.name, false)
		return err
	}
	r.setRoles(to.name, from.name, true)
	for _, home := range homes.Homes {
		there, err := to.auditBucket(home.Bucket)
		for _, v := range before[home.Bucket].sorted(r) {
			if err == nil && home.Here && (v.origin == from.name || v.origin == to.name) && !there.has(v) && !r.mayLack(v, to.name) {
				c.refute(FalseFailover, "the planned failover to %s has succeeded, but %s lacks %v", to.name, to.name, v)
			}
		}
		// Rules and third sites may change a bucket after the comparison.
		if !home.Here || len(c.sites) > 2 || r.hasRule(home.Bucket, anyRule) {
			continue
		}
		if difference := from.differenceTo(to, home.Bucket); difference != "" && !r.unanswered[home.Bucket] {
			c.refute(FalseFailover, "the planned failover to %s has succeeded, but %s", to.name, difference)
		}
	}
	return nil
}

// forceFailover makes the secondary the primary without asking the old one.
func forceFailover(c *call) error {
	r := c.ref
	to := c.world.site(r.secondary)
	if to == nil {
		return errSkip
	}
	_, err := to.run("replication failover", "--force")
	r.setRoles(r.secondary, r.primary, err == nil)
	return err
}
