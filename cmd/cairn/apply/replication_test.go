package apply

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// startStoreWithSite returns a store with the bucket data. Its site east has the buckets copy and plain.
func startStoreWithSite(t *testing.T) testStore {
	s, east := startStore(t), startStore(t)
	east.apply("buckets: {copy: {versioning: Enabled}, plain: {}}")
	s.apply("buckets: {data: {versioning: Enabled}}")
	s.addSite("east", east)
	return s
}

func replicationFile(bucket, destination, more string) string {
	return fmt.Sprintf(`buckets: {%s: {versioning: Enabled, replication: {Role: r, Rules: [{ID: a, Priority: 0, Status: Enabled, Filter: {},
  DeleteMarkerReplication: {Status: Disabled}, Destination: {Bucket: "arn:aws:s3:east::%s"}%s}]}}}`, bucket, destination, more)
}

// applyReplication applies a file with the rules of a bucket, and waits for the search that a new rule begins. Until
// that has ended, removing the rule needs a confirmation.
func (s testStore) applyReplication(bucket, file string) {
	s.t.Helper()
	s.apply(file)
	wait.Until(s.t, time.Minute, "the end of the search for unsent changes", func() bool {
		all, err := admin.GetReplication.Call(s.t.Context(), s.Admin, bucket)
		return err == nil && !slices.ContainsFunc(all, func(r status.Replication) bool { return r.Walking })
	})
}

func TestOmittedDeleteReplicationIsDisabled(t *testing.T) {
	tier.CI(t)
	s := startStoreWithSite(t)
	s.apply(replicationFile("data", "copy", ", DeleteReplication: {Status: Enabled}"))
	s.apply(replicationFile("data", "copy", ""))
	s.wantUnchanged(replicationFile("data", "copy", ", DeleteReplication: {Status: Disabled}"))
}

func TestPlanNotesThatUnsentChangesAreDiscarded(t *testing.T) {
	s := startStoreWithSite(t)
	s.applyReplication("data", replicationFile("data", "copy", ""))
	s.wantNote("buckets: {data: {replication: none}}", "discards", true)
	s.wantNote(replicationFile("data", "copy", ", DeleteReplication: {Status: Enabled}"), "discards", false)
}

func TestDestinationsAreTestedBeforeTheFirstChange(t *testing.T) {
	s := startStoreWithSite(t)
	for _, bucket := range []string{"data", "new"} {
		s.wantRejected(replicationFile(bucket, "typo", ""), "destination east/typo")
		s.wantRejected(replicationFile(bucket, "plain", ""), "does not have versioning")
		file := replicationFile(bucket, "copy", "")
		s.wantRejected(strings.Replace(file, "east", "eats", 1), "not registered")
		s.wantRejected(strings.Replace(file, "versioning", "objectLock: {ObjectLockEnabled: Enabled}, versioning", 1), "has object lock")
		s.plan(file)
	}
}

func TestRuleOfTheWholeStoreIsKeptAndNotExported(t *testing.T) {
	tier.CI(t)
	s, secondary := startStoreWithSite(t), startStore(t)
	s.addSite("north", secondary)
	secondary.addSite("west", s)
	_, err := admin.Mirror.Call(t.Context(), s.Admin, status.Failover{Action: "mirror", Site: "north"})
	testkit.Must(t, err)
	hasRule := func() bool {
		_, body, err := s.send(t.Context(), &client.Request{Method: "GET", Bucket: "data", Query: "replication="})
		return err == nil && strings.Contains(string(body), replication.MirrorRule)
	}
	wait.Until(t, time.Minute, "the rule of the whole store", hasRule)
	const noRules = "buckets: {data: {replication: none}}"
	s.wantUnchanged(noRules)
	s.wantRejected("buckets: {data: {replication: none, versioning: Suspended}}", "needs versioning")
	s.wantRejected(strings.Replace(replicationFile("data", "copy", ""), "ID: a", "ID: "+replication.MirrorRule, 1), "remove it from the file")
	for _, file := range []string{replicationFile("data", "copy", ""), noRules, replicationFile("new", "copy", "")} {
		s.applyReplication("data", file)
		exported := s.export().YAML()
		if !hasRule() || strings.Contains(exported, replication.MirrorRule) {
			t.Errorf("after %s, want the rule in the store and not in the export:\n%s", file, exported)
		}
		s.wantUnchanged(exported)
	}
}

func TestDiscardingUnsentChangesNeedsAConfirmation(t *testing.T) {
	tier.CI(t)
	s, east := startStore(t), startStore(t)
	east.apply("buckets: {copy: {versioning: Enabled}}")
	s.addSite("east", east)
	s.applyReplication("data", replicationFile("data", "copy", ""))
	const file = "buckets: {data: {replication: none, %s}}"
	unconfirmed := fmt.Sprintf(file, "confirm: []")
	early := s.plan(unconfirmed)
	east.allowed("DELETE", "copy", "") // after the plan, because the sender then searches for what the destination has lost
	s.allowed("PUT", "data", "abc")
	if err := early.Run(t.Context()); !strings.Contains(fmt.Sprint(err), "1 for east/copy") {
		t.Errorf("a plan from before the upload returns %v, want the unsent change", err)
	}
	s.apply(fmt.Sprintf(file, s.confirmation(unconfirmed)))
}
