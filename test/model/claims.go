package model

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/status"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
)

// checkStatus checks the claims about protection and health.
func checkStatus(c *call) error {
	st, err := c.site.status()
	if err == nil {
		c.site.checkSteps(st)
		c.site.drill(st, uint64(c.Variant))
	}
	return err
}

// verify checks the claim "clean".
func verify(c *call) error {
	s := c.site
	if !s.faultless() {
		return errSkip
	}
	if report, err := s.verifyReport(oneOf(c, nil, []string{"--repair"})...); err != nil || report.Found > report.Repaired {
		return err
	}
	var failed error
	eventually(30*time.Second, func() bool { // a node may have just started
		s.bypassRemovedNodes()
		failed = s.audit()
		return failed == nil
	})
	if err, ok := errors.AsType[*readError](failed); ok && s.faultless() && !c.ref.clocksWrong && !c.imports.running {
		c.refute(FalseHealthy, "verify finds no problem at %s, but %v", s.name, err)
	}
	return nil
}

// verifyWithoutNode checks that a verification names a stopped node as not checked, and does not pass.
func verifyWithoutNode(c *call) error {
	m, ok := pick(c, c.site.running())
	if !ok || !c.site.calm() || len(c.site.machines) < 3 {
		return errSkip
	}
	m.stop()
	defer c.site.startAndWait()
	report, err := c.site.verifyReport()
	named := func(n status.NotChecked) bool { return n.What == fmt.Sprintf("node %s and its drives", m.name) }
	if err == nil && (report.Passed() || !slices.ContainsFunc(report.NotChecked, named)) {
		c.refute(FalseHealthy, "%s is stopped, but verify at %s lists only %v as not checked", m.name, c.site.name, report.NotChecked)
	}
	return err
}

// verifyReport runs 'cairn verify'. Faults excuse most of its problems, but none makes replicas differ.
func (s *site) verifyReport(args ...string) (report status.Report, err error) {
	err = s.runJSON(&report, "verify", args...)
	for _, p := range report.Problems {
		if strings.Contains(p.Detail, "holds other rows") {
			s.world.violate(Forked, "the replicas of %s differ in %s", s.name, p.Detail)
		}
	}
	return report, err
}

// bypassRemovedNodes takes the machines that have left the cluster out of the load balancer. They reject all requests.
func (s *site) bypassRemovedNodes() {
	for _, m := range filter(s.machines, func(m *machine) bool { return m.leaving }) {
		if st, err := s.status(); err == nil && m.removed(st) {
			s.balancer.remove(m.host)
		}
	}
}

// drill checks what status says about fault tolerance against what the drives really hold. It copies all disks of the
// site at this moment, starts the copy in a network of its own without drives that may fail according to status, and
// reads everything there. So it depends on no knowledge of shards, voters or keys.
//
// The line "protection" must be true at any time. What a class survives must be true whenever the data is healthy.
func (s *site) drill(st *status.Status, seed uint64) {
	w := s.world
	check, said, claim := FalseTolerance, st.Protection.Text, parseProtection(st.Protection.Text)
	if healthy(st) && seed%2 == 0 {
		check, said, claim = FalseHealthy, "STANDARD survives "+st.Plans[0].Survives, s.claimedTolerance(st, "STANDARD")
	}
	s.checkAgreement(st)
	if claim.drives == 0 || !s.mayDrill(check) {
		return
	}
	var versions []*version
	for _, bucket := range w.buckets() {
		found, _ := s.auditBucket(bucket) // without a listing, there is nothing to look for
		versions = append(versions, filter(found.sorted(w.ref), func(v *version) bool {
			return !v.marker && found[v].StorageClass == "STANDARD" && !v.on(s.name).damaged
		})...)
	}
	if len(versions) == 0 || !s.faultless() {
		return
	}
	copied, lost := s.startCopy((*memfs.Mem).KillClone, claim, seed)
	defer copied.killAll()
	w.count(check)
	var err error
	if !eventually(startTimeout, func() bool {
		copied.bypassRemovedNodes()
		versions = slices.DeleteFunc(versions, func(v *version) bool { return !w.ref.required(v, s.name) })
		for ; len(versions) > 0; versions = versions[1:] {
			if _, err = copied.read(versions[0]); err != nil && !errors.Is(err, errArchived) {
				return false
			}
		}
		return true
	}) {
		w.refute(check, "status of %s says %q, but without %v, reading %v fails with %v", s.name, said, lost, versions[0], err)
	}
}

// checkAgreement checks that the other lines of a status give the same answer as the line "protection".
func (s *site) checkAgreement(st *status.Status) {
	p := st.Protection
	if p.Node && healthy(st) && slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return !n.MayStop && !n.MayStopIfAwake }) {
		s.world.refute(TooCautious, "status of %s says %q, but not every node may stop: %+v", s.name, p.Text, st.Nodes)
	}
	for _, n := range st.Nodes {
		unexplained := !n.MayStop && !n.MayStopIfAwake && n.StopWait == "" && n.StopEffect == ""
		if unexplained && len(st.Nodes) > 1 && n.State == "active" && !n.Silent {
			s.world.refute(TooCautious, "status of %s does not say why %s may not stop", s.name, n.Name)
		}
	}
	explains := func(class status.Plan) bool {
		now, _ := parseTolerance(class.SurvivesNow)
		return now.drives <= p.Drives
	}
	if len(st.Plans) > 0 && !slices.ContainsFunc(st.Plans, explains) {
		s.world.refute(FalseTolerance, "status of %s says %q, but also that every class survives more: %+v", s.name, p.Text, st.Plans)
	}
}

// mayDrill reports whether a copy of the site must be able to read everything.
func (s *site) mayDrill(check Check) bool {
	w := s.world
	return !w.excused(check, "the site has a fault", !s.faultless() || len(s.damage.rotten) > 0) &&
		!w.excused(check, "the operator has accepted a loss", s.damage.dataLost) &&
		!w.excused(check, "an import runs", w.imports.running) &&
		!w.excused(check, "a clock was wrong", w.ref.clocksWrong)
}

// startCopy starts what survivor leaves of the site's disks in a network of its own, without some drives that may fail.
func (s *site) startCopy(survivor func(*memfs.Mem) *memfs.Mem, claim tolerance, seed uint64) (copied *site, lost []*disk) {
	copied = s.shadow(memnet.New(netsim.New(seed)))
	s.whileFrozen(func() {
		for _, m := range s.machines {
			copied.machines = append(copied.machines, m.clone(copied, m.host, survivor))
		}
	})
	lost = copied.loseTolerated(claim, rand.New(rand.NewPCG(seed, 1)))
	for _, m := range filter(copied.machines, func(m *machine) bool { return !m.lost }) {
		// A single-node store that stops with two voters, and starts with one, asks for 'cairn recover'.
		var plan status.RecoverPlan
		if !s.layout.cluster && m.runJSON(&plan, "recover") == nil && (len(plan.Groups) > 0 || plan.Outdated) &&
			!slices.ContainsFunc(plan.Groups, func(g status.RecoverGroup) bool { return g.Voters > 2 }) {
			s.restored = true
			_, _ = m.run("recover", "--lost", strings.Join(plan.Lost, ",")) // an error shows below
		}
		m.start()
	}
	return copied, lost
}

func (s *site) killAll() {
	for _, m := range s.machines {
		m.kill((*memfs.Mem).KillClone)
	}
}

// loseTolerated removes as many drives of a stopped site as a tolerance allows, and returns them.
func (s *site) loseTolerated(t tolerance, random *rand.Rand) (lost []*disk) {
	n := t.drives
	if all := s.drives(); t.zone && !s.layout.cluster {
		zone := all[random.IntN(len(all))].inZone()
		for _, d := range filter(all, func(d *disk) bool { return d.inZone() == zone }) {
			d.destroyed, lost = true, append(lost, d)
		}
		n = t.zoneDrives
	} else if (t.zone || t.machine) && random.IntN(3) > 0 {
		victim := s.machines[random.IntN(len(s.machines))]
		for _, m := range filter(s.machines, func(m *machine) bool { return m == victim || t.zone && m.zone == victim.zone }) {
			m.lost, lost = true, append(lost, m.drives...)
		}
		n = t.zoneDrives
	}
	others := filter(s.drives(), func(d *disk) bool { return !d.machine.lost && !d.destroyed })
	for _, i := range random.Perm(len(others))[:min(n, len(others))] {
		others[i].destroyed, lost = true, append(lost, others[i])
	}
	return lost
}

// checkReplicationStatus checks the claim "up to date".
func checkReplicationStatus(c *call) error {
	if len(c.ref.flows) == 0 {
		return errSkip
	}
	return c.site.checkUpToDate(FalseUpToDate)
}

func upToDate(r status.Replication) bool { return r.Drained() && r.Error == "" && !r.Paused }

func (s *site) checkUpToDate(check Check) error {
	w, r := s.world, s.world.ref
	before := map[string]listing{}
	for _, bucket := range w.buckets() {
		before[bucket], _ = s.auditBucket(bucket) // without a listing, there is nothing to look for
	}
	var all []status.Replication
	if err := s.runJSON(&all, "replication status"); err != nil {
		return err
	}
	for _, claim := range filter(all, upToDate) {
		to := w.site(claim.Site)
		if to == nil || to.name == oldStore || r.ofAuthor(claim.Bucket) {
			continue
		}
		there, err := to.auditBucket(claim.Bucket)
		if err != nil {
			continue
		}
		for _, v := range before[claim.Bucket].sorted(r) {
			owed := v.origin == s.name || (!claim.OmitsReplicas && r.mustSendOrReport(v, s.name, to.name))
			// 'replication add' leaves out SSE-KMS.
			if owed && !v.kms && !there.has(v) && !r.mayLack(v, to.name) {
				w.refute(check, "%s says that its replication to %s is up to date, but %s lacks %v", s.name, to.name, to.name, v)
			}
		}
	}
	return nil
}

// mustSendOrReport reports whether a site that does not pass a replica on to a third one must say so in its status.
func (r *reference) mustSendOrReport(v *version, from, to string) bool {
	flows := filter(r.flows, func(f *flow) bool { return f.from == from && f.to == to && f.carries(v.bucket) })
	later := func(f *flow) bool {
		return !f.active() || f.reportsReplicas.IsZero() || !f.reportsReplicas.Before(v.at)
	}
	return len(flows) > 0 && !slices.ContainsFunc(flows, later) && v.origin != to && v.origin != oldStore && !r.mayLack(v, from) &&
		!r.everMirrored && !r.everHomed && len(r.rolledBackAt) == 0
}

// verifyReplication checks the claim "equal".
func verifyReplication(c *call) error {
	if len(c.ref.flows) == 0 {
		return errSkip
	}
	var reports []status.ReplicationReport
	if err := c.site.runJSON(&reports, "replication verify"); err != nil {
		return err
	}
	for _, report := range reports {
		other := c.world.site(report.Site)
		// Rules and third sites may change a bucket after the comparison.
		if !report.Equal || other == nil || c.ref.ofAuthor(report.Bucket) || len(c.sites) > 2 || c.ref.hasRule(report.Bucket, anyRule) {
			continue
		}
		if difference := c.site.differenceTo(other, report.Bucket); difference != "" && !c.ref.unanswered[report.Bucket] {
			c.refute(FalseEqual, "%s says that %s is equal at %s, but %s", c.site.name, report.Bucket, other.name, difference)
		}
	}
	return nil
}

// differenceTo returns a version that only one of two sites has or can read, or "" if it finds none.
func (s *site) differenceTo(other *site, bucket string) string {
	r := s.world.ref
	here, err := s.auditBucket(bucket)
	there, otherErr := other.auditBucket(bucket)
	if err != nil || otherErr != nil {
		return ""
	}
	for _, v := range filter(r.versions, func(v *version) bool { return !v.kms && (here.has(v) || there.has(v)) }) {
		if here.has(v) != there.has(v) {
			return fmt.Sprintf("only one of them lists %v", v)
		}
		if v.marker {
			continue
		}
		ours, err := s.auditVersion(v)
		theirs, otherErr := other.auditVersion(v)
		if err == nil && otherErr == nil && (ours.tag != theirs.tag || ours.hold != theirs.hold) {
			return fmt.Sprintf("%v has the properties %+v and %+v", v, ours, theirs)
		}
	}
	return ""
}

// checkSpace checks that a store that rejects a write says that it is full, or has no room for that write.
func (s *site) checkSpace() {
	w := s.world
	c := s.newCall(Step{Bucket: unversionedBucket, Key: "probe"})
	const size = 140_000
	rejects := func() bool {
		return codeOf(c.putObject(&version{size: w.ref.uniqueSize(size)}, nil)) == "InsufficientStorage"
	}
	if !rejects() {
		return
	}
	time.Sleep(time.Minute)
	st, err := s.status()
	if err != nil || st.Space != nil && !st.Space.Full && st.Space.UsableBytes < size {
		return
	}
	if !slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.Name == "zone-full" }) && rejects() {
		w.refute(FalseSpace, "%s rejects writes with 507, but its status does not say that it is full", s.name)
	}
}
