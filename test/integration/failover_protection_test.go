//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/proto/sitepb"
	"cairn/server/config"
)

func lockedByDefault(mode string) string {
	return "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>" + mode +
		"</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>"
}

const lockable = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"

func governedFor(d time.Duration) string {
	return "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>" + time.Now().Add(d).UTC().Format(time.RFC3339) + "</RetainUntilDate></Retention>"
}

// allowOther gives the account "other" the rights to replicate into docs with deletes, and further statements.
func (s *failoverSite) allowOther(statements ...string) {
	s.root.do("PUT docs?policy", `{"Version":"2012-10-17","Statement":[`+
		strings.Join(append(statements, otherMay(`"s3:Replicate*","s3:DeleteObjectVersion","s3:ListBucketVersions"`, "")), ",")+"]}")
}

func otherMay(actions, condition string) string {
	if condition != "" {
		condition = `,"Condition":` + condition
	}
	return `{"Effect":"Allow","Principal":{"AWS":"` + config.AccountID("other") + `"},"Action":[` + actions + `],"Resource":["arn:aws:s3:::docs","arn:aws:s3:::docs/*"]` + condition + "}"
}

// lockedBackup replicates docs with object lock and deletes, as an account without permissions for locks.
func (w *world) lockedBackup(eastLock string) {
	w.west.root.makeBucket("docs")
	w.east.root.makeBucket("docs")
	w.west.root.do("PUT docs?object-lock", lockable)
	w.east.root.do("PUT docs?object-lock", eastLock)
	w.east.allowOther()
	w.west.register(w.east, w.east.other())
	w.west.do("replication add docs east --deletes")
}

func TestSourceCannotEndTheDestinationsRetention(t *testing.T) {
	twoSites(t, func(w *world) {
		w.lockedBackup(lockedByDefault("GOVERNANCE"))
		w.west.root.do("PUT docs/k", "locked for a year")
		w.west.drain()
		version := "docs/k?versionId=" + w.west.root.ids("docs", "k")[0]
		w.west.root.do("PUT docs/k?retention", governedFor(5*time.Second))
		time.Sleep(time.Minute)
		w.west.root.do("DELETE "+version, "")
		w.west.shows("replication status", "FAILED", "repeat the delete")
		w.west.root.do("DELETE "+version, "", "x-amz-bypass-governance-retention", "true")
		w.west.shows("replication status", "needs s3:BypassGovernanceRetention")
		w.east.wantsCurrent(version, "locked for a year")

		w.east.allowOther(otherMay(`"s3:BypassGovernanceRetention"`, ""))
		time.Sleep(time.Minute)
		w.west.drain()
		w.east.wantsVersions("k", 0)
	})
}

func TestWeakerLocksNeedThePermissionsOfAClient(t *testing.T) {
	twoSites(t, func(w *world) {
		w.lockedBackup(lockable)
		w.west.root.do("PUT docs/held", "", "x-amz-object-lock-legal-hold", "ON")
		w.west.root.do("PUT docs/retained", "")
		w.west.root.do("PUT docs/retained?retention", governedFor(1000*time.Hour))
		w.west.drain()
		w.west.root.do("PUT docs/held?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		w.west.root.do("PUT docs/retained?retention", governedFor(100*time.Hour), "x-amz-bypass-governance-retention", "true")
		w.west.shows("replication status", "needs s3:PutObjectLegalHold", "needs s3:PutObjectRetention and s3:BypassGovernanceRetention")
		w.east.root.gets("GET docs/held?legal-hold", "ON")

		allowFor := func(days string) {
			w.east.allowOther(otherMay(`"s3:PutObjectLegalHold","s3:BypassGovernanceRetention"`, ""),
				otherMay(`"s3:PutObjectRetention"`, `{"NumericGreaterThan":{"s3:object-lock-remaining-retention-days":"`+days+`"}}`))
			time.Sleep(time.Minute)
		}
		allowFor("30")
		w.east.root.gets("GET docs/held?legal-hold", "OFF")
		w.west.shows("replication status", "needs s3:PutObjectRetention")
		allowFor("3")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
	})
}

func TestBypassOnThePrimaryReachesTheSecondary(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs?object-lock", lockedByDefault("GOVERNANCE"))
		w.east.root.gets("GET docs?object-lock", "GOVERNANCE")
		w.west.root.do("PUT docs/k", "must go")
		w.west.drain()
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "", "x-amz-bypass-governance-retention", "true")
		w.west.drain()
		w.west.do("replication failover --to east --yes --timeout 20s")
		w.east.wantsVersions("k", 0)
	})
}

func TestSecondaryAddsNoRetention(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.west.root.do("PUT docs/k", "never locked")
		w.west.root.do("PUT docs?object-lock", lockedByDefault("COMPLIANCE"))
		w.west.do("replication mirror east --yes")
		w.east.root.gets("GET docs/k", "never locked")
		w.east.root.rejects("GET docs/k?retention", "", "NoSuchObjectLockConfiguration")
	})
}

func TestSecondaryKeepsTheOwner(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs?ownershipControls", "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>")
		w.west.root.do("PUT docs?acl", "", "x-amz-grant-write", "id="+config.AccountID("other"))
		w.east.root.gets("GET docs?ownershipControls", "ObjectWriter")
		w.west.other().do("PUT docs/k", "of the writer")
		w.west.drain()
		for _, s := range []*failoverSite{w.west, w.east} {
			s.other().gets("GET docs/k", "of the writer")
			s.root.rejects("GET docs/k", "", "AccessDenied")
		}
	})
}

// The call lists by its message, so the prefix in its query proves nothing.
func TestCompareNeedsTheWholeListing(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.west.root.do("PUT docs/board/minutes.txt", "")
		w.west.root.do("PUT docs?policy", `{"Version":"2012-10-17","Statement":[`+otherMay(`"s3:ListBucketVersions"`, `{"StringLike":{"s3:prefix":"own/*"}}`)+"]}")
		w.west.other().do("GET docs?prefix=own%2F&versions=", "")
		w.west.other().rejects("POST docs?prefix=own%2F&replica="+sitepb.CallCompare, "\x00\x00\x00\x00", "AccessDenied")
	})
}

func TestBucketWithUnsentChangesSaysWhyItStays(t *testing.T) {
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.root.do("PUT docs/k", "")
		w.west.drain()
		w.west.root.rejects("DELETE docs", "", "BucketNotEmpty", "versions or delete markers are left")
		w.cut()
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
		w.west.root.rejects("DELETE docs", "", "BucketNotEmpty", "changes of the bucket have not been replicated yet")
	})
}
