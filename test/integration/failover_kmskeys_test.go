//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

func (c siteClient) putWithKey(path, body, key string) {
	c.Helper()
	c.do("PUT "+path, body, "x-amz-server-side-encryption", "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id", key)
}

func (s *failoverSite) createKey(alias string) (arn string) {
	arn, _, _ = strings.Cut(s.do("keys create --alias "+alias), "\n")
	return arn
}

func TestKMSKeyProtectsItsObjectsOnTheSecondary(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		key := w.west.addUser("ann", "docs")
		w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.drain()
		time.Sleep(2 * time.Second)
		for _, s := range []*failoverSite{w.west, w.east} {
			s.wantsCurrent("docs/k", "salaries")
			s.as(key.AccessKey, key.SecretKey).rejects("GET docs/k", "", "AccessDenied")
		}
		w.west.do("keys disable alias/payroll")
		w.east.root.gets("GET docs/k", "KMS.DisabledException")
		w.west.do("keys enable alias/payroll")
		w.east.root.gets("GET docs/k", "salaries")

		w.west.do("replication failover --to east --yes")
		w.east.root.putWithKey("docs/later", "bonus", "alias/payroll")
		w.east.drain()
		w.west.wantsCurrent("docs/later", "bonus")
	})
}

// Neither store can take the other one's key away permanently, and the secondary decides only for itself.
func TestKMSKeyIsDeletedOnlyByItsOwnStore(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.drain()
		w.east.do("keys disable alias/payroll")
		time.Sleep(2 * time.Minute)
		w.west.wantsCurrent("docs/k", "salaries")
		w.east.root.rejects("GET docs/k", "", "KMS.DisabledException")

		w.west.do("keys delete alias/payroll --yes")
		time.Sleep(15 * time.Second)
		w.east.do("keys enable alias/payroll")
		w.east.root.gets("GET docs/k", "salaries")
	})
}

func TestOldPrimaryBringsItsKMSKey(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.drain()
		w.cut()
		arn := w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(time.Minute)
		w.east.wantsCurrent("docs/k", "salaries")
		w.east.do("keys disable " + arn)
		w.east.root.gets("GET docs/k", "KMS.DisabledException")
		w.west.root.gets("GET docs/k", "KMS.DisabledException")
	})
}

// The replica was made before the stores became a pair, with another key.
func TestVerifyReportsAReplicaWithAnotherKMSKey(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.root.do("PUT docs?replication", "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><Priority>1</Priority><Status>Enabled</Status><Filter/>"+
			"<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication><ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>"+
			"<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects></SourceSelectionCriteria>"+
			"<Destination><Bucket>arn:aws:s3:east::docs</Bucket><EncryptionConfiguration><ReplicaKmsKeyID>"+w.east.createKey("backup")+
			"</ReplicaKmsKeyID></EncryptionConfiguration></Destination></Rule></ReplicationConfiguration>")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
		w.west.root.do("DELETE docs?replication", "")
		w.west.do("replication mirror east --yes")
		w.west.drain()
		w.west.fails("replication verify docs", "access")
	})
}

func TestComparisonsTestTheKMSKeysOfObjects(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		arn := w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.root.putWithKey("docs/default", "", "alias/aws/s3")
		w.west.drain()
		w.west.do("replication verify", "are equal")
		w.east.do("keys delete alias/payroll --yes")
		time.Sleep(15 * time.Second)
		w.west.advisesNoDelete("replication verify", arn, `"docs/k" cannot be read there`)
		w.west.fails("replication failover --to east --yes", "nothing was changed", arn)

		w.west.do("keys disable alias/payroll") // now clients see no difference
		w.west.do("replication failover --to east --yes")
	})
}

func TestFailoverTestsTheKMSKeysThatReplicasHave(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		for _, alias := range []string{"payroll", "first", "second"} {
			w.west.createKey(alias)
		}
		w.west.drain()
		rules := w.west.root.do("GET docs?replication", "")
		useKey := func(key string) {
			w.west.root.do("PUT docs?replication", strings.Replace(rules, "</Destination>", "<EncryptionConfiguration><ReplicaKmsKeyID>"+key+"</ReplicaKmsKeyID></EncryptionConfiguration></Destination>", 1))
			w.west.drain()
		}
		useKey("alias/first")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.drain()
		useKey("alias/second")
		w.west.do("keys disable alias/first")
		time.Sleep(15 * time.Second)
		w.west.wantsCurrent("docs/k", "salaries")
		w.west.fails("replication verify docs", `"docs/k" cannot be read there`)
		w.west.fails("replication failover --to east --yes", "nothing was changed")

		w.west.do("keys enable alias/first")
		w.east.root.gets("GET docs/k", "salaries")
		w.west.do("replication failover --to east --yes")
	})
}
