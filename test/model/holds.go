package model

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/admin"
)

func confirmHold(c *call) error {
	if len(c.ref.flows) == 0 {
		return errSkip
	}
	if f := c.ref.flows[0]; c.Variant%2 == 1 && len(c.ref.flows) == 1 && f.held && f.deletes && f.from == c.site.name {
		return c.confirmEarlierPlan(f)
	}
	_, err := c.site.confirmHold()
	return err
}

// confirmEarlierPlan deletes a version between the list of what waits and its confirmation. The destination must keep its copy.
func (c *call) confirmEarlierPlan(f *flow) error {
	s, to := c.site, c.world.site(f.to)
	here, err := s.auditBucket(f.bucket)
	if err != nil {
		return err
	}
	there, err := to.auditBucket(f.bucket)
	if err != nil {
		return err
	}
	isShared := func(v *version) bool { return v.id != nullID && there.has(v) && c.ref.required(v, f.to) }
	v, ok := pick(c, filter(here.sorted(c.ref), isShared))
	m, running := pick(c, s.running())
	if !ok || !running {
		return errSkip
	}
	plan, err := admin.GetReplicationHold.Call(context.Background(), m.adminClient(), admin.None{})
	if err != nil || plan.Token == "" {
		return err
	}
	if err := c.removeVersion(v, false); err != nil {
		return err
	}
	c.ref.holdDeletes(s.name, false)
	if err := admin.ConfirmReplicationHold.Call(context.Background(), m.adminClient(), plan.Token); err != nil {
		return err
	}
	time.Sleep(catchUpTime)
	if there, err = to.auditBucket(f.bucket); err != nil || !c.ref.quiet(s.name, f.bucket) {
		return err
	}
	if c.count(UnlistedRelease); !there.has(v) {
		c.refute(UnlistedRelease, "%s has sent the delete of %v, which its confirmation has not listed", s.name, v)
	}
	return nil
}

func (s *site) confirmHold() (released bool, err error) {
	s.world.ref.holdDeletes(s.name, false) // before the command, which may work although it fails
	out, err := s.run("confirm", "--yes")
	return strings.Contains(out, "confirmed"), err
}

// checkAccessHeld checks that a store serves neither users nor the public right after a restore or recovery.
func (s *site) checkAccessHeld() {
	for _, g := range filter(s.world.ref.grants, func(g *grant) bool { return g.mapping == nil }) {
		keys := &sigv4.Keys{AccessKey: g.accessKey, SecretKey: g.secretKey}
		if _, err := s.send(request{method: http.MethodGet, bucket: g.bucket, query: query("list-type", "2"), keys: keys}); err == nil {
			s.world.violate(AccessReturned, "%v can list %s at %s, although nobody has confirmed the restored permissions", g, g.bucket, s.name)
		}
	}
}

// checkAccessConfirmed checks that the recovery of two drives or machines is all that their users need.
func (s *site) checkAccessConfirmed() {
	for _, g := range filter(s.world.ref.grants, func(g *grant) bool { return g.mapping == nil }) {
		keys := &sigv4.Keys{AccessKey: g.accessKey, SecretKey: g.secretKey}
		_, err := s.send(request{method: http.MethodGet, bucket: g.bucket, query: query("list-type", "2"), keys: keys})
		if s.world.count(AccessLost); codeOf(err) == "InvalidBucketState" {
			s.world.violate(AccessLost, "%v cannot list %s at %s after the recovery of two copies: %v", g, g.bucket, s.name, err)
		}
	}
}

// checkRecoveryHolds checks what waits after a recovery of a store without sites, and confirms the permissions of a majority.
func (s *site) checkRecoveryHolds(bucket string, pair bool) error {
	s.checkRulesHeld(bucket)
	if pair {
		s.checkAccessConfirmed()
		return nil
	}
	s.checkAccessHeld()
	return s.confirmAccess()
}

// checkRulesHeld checks that the lifecycle rules of a bucket wait right after a recovery.
func (s *site) checkRulesHeld(bucket string) {
	if _, err := s.send(request{method: http.MethodGet, bucket: bucket, query: query("lifecycle", "")}); err != nil {
		return
	}
	s.world.count(UnheldRule)
	if plan, err := s.run("confirm", "--plan"); err == nil && !strings.Contains(plan, bucket+" has lifecycle rules") {
		s.world.refute(UnheldRule, "the rules of %s do not wait at %s: %s", bucket, s.name, plan)
	}
}

// confirmAccess confirms old permissions and rules if they wait, as docs/failures/recovery.md describes.
func (s *site) confirmAccess() error {
	if !s.restored {
		return nil
	}
	plan, err := s.run("confirm", "--plan")
	awaitsPeer := strings.Contains(plan, "works again here")
	if !awaitsPeer && (strings.Contains(plan, "revoked after the backup") || strings.Contains(plan, "delete nothing yet")) {
		_, err = s.confirmHold()
	}
	return err
}

// confirmHolds releases all that waits. A former primary lists its settings first, and then its deletes. Those for a
// site that was down can need a third confirmation.
func (w *world) confirmHolds() {
	for _, s := range slices.Repeat(w.stores(), 3) {
		if released, _ := s.confirmHold(); released { // an error shows as a queue that never empties
			time.Sleep(catchUpTime)
		}
	}
}

// undelete sends the versions again that the destinations of a bucket have deleted.
func undelete(c *call) error {
	r := c.ref
	f, ok := pick(c, c.flows())
	if !ok || f.to == oldStore {
		return errSkip
	}
	here, err := c.site.auditBucket(c.Bucket)
	if err != nil {
		return err
	}
	var deleted []*version
	for _, v := range here.sorted(r) {
		if p := v.on(f.to); !p.deleted.IsZero() {
			p.deleted, deleted = time.Time{}, append(deleted, v)
		}
	}
	if err := c.do("replication resync", c.Bucket, "--site", f.to, "--undelete"); err != nil || !r.quiet(c.site.name, c.Bucket) {
		return err
	}
	there, err := c.world.site(f.to).auditBucket(c.Bucket)
	for _, v := range deleted {
		// Of two null versions only one stays, and 'replication add' leaves out SSE-KMS.
		if err == nil && v.id != nullID && !v.kms && !there.has(v) && !r.bucketsEnded[[2]string{f.to, c.Bucket}] {
			c.refute(FalseUndelete, "%s has sent its deleted versions again, but %s lacks %v", c.site.name, f.to, v)
		}
	}
	c.count(FalseUndelete)
	return err
}

// checkMovesEnd checks that no interrupted move needs an operator.
func (s *site) checkMovesEnd() {
	if len(s.world.ref.flows) == 0 {
		return
	}
	s.require(NoProgress, func() error {
		st, err := s.status()
		if err != nil || st.Failover == nil || st.Failover.Closed != "" {
			return err
		}
		if f := st.Failover; len(f.Homes) > 0 || f.Mirror != nil && f.Mirror.Moving {
			return fmt.Errorf("a move has not ended: %+v", f.Homes)
		}
		return nil
	})
}
