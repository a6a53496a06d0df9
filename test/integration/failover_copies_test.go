//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

// expireEverything removes an object after two days, and then its delete marker.
const expireEverything = "<Expiration><Days>1</Days></Expiration>" +
	"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"

func TestExpiryKeepsTheCopiesAtOtherStores(t *testing.T) {
	tier.Integration(t)
	for name, prepare := range map[string]func(*world){
		"cairn":                 func(w *world) { w.west.root.makeBucket("docs"); w.east.root.makeBucket("docs") },
		"s3 without versioning": (*world).plainEast,
		"s3 with versioning":    func(w *world) { w.plainEast(); w.east.root.do("PUT docs?versioning", versioningEnabled) },
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.shortenDays()
				prepare(w)
				w.west.do("replication add docs east --deletes")
				w.west.root.do("PUT docs/k", "cold")
				w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
				time.Sleep(4 * lifecycleDay)
				w.west.root.rejects("GET docs/k", "", "NoSuchKey")
				w.west.do("replication verify docs", "are equal: 1 version")

				w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
				time.Sleep(6 * lifecycleDay)
				w.west.wantsVersions("k", 0)
				w.west.do("replication resync docs --deletes")
				w.west.drain()
				w.east.wantsCurrent("docs/k", "cold")
				w.west.do("replication verify docs", "1 expired or deleted at one site and kept at the other")

				w.west.root.do("DELETE docs?lifecycle", "")
				w.west.root.do("PUT docs/gap", "warm")
				w.west.drain()
				w.east.root.erase("docs", "gap")
				w.west.fails("replication verify docs", "1 difference", `"gap"`)
			})
		})
	}
}

func TestSecondaryPassesNoExpiryOnToItsBackup(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		vault := w.third("vault")
		vault.root.makeBucket("docs")
		w.east.register(vault, vault.root)
		w.east.do("replication add docs vault --deletes")
		w.west.root.do("PUT docs/k", "cold")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.east.wantsVersions("k", 0)
		vault.wantsCurrent("docs/k", "cold")
		w.east.do("replication verify docs")
	})
}

func TestHomeExpiresForItsStandbyButNotForABackup(t *testing.T) {
	tier.Integration(t)
	for _, deletes := range []string{"on", "off"} {
		t.Run("deletes "+deletes, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.shortenDays()
				w.both("docs")
				vault := w.third("vault")
				vault.root.makeBucket("docs")
				w.west.register(vault, vault.root)
				w.west.do("replication add docs vault")
				w.west.do("replication deletes docs " + deletes)
				w.west.do("replication home docs --here --yes")
				w.west.root.do("PUT docs/k", "cold")
				w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
				time.Sleep(10 * lifecycleDay)
				w.west.wantsVersions("k", 0)
				w.east.root.rejects("GET docs/k", "", "NoSuchKey")
				vault.wantsCurrent("docs/k", "cold")
				w.west.do("replication verify docs --site vault")
				if deletes == "off" { // as a move does
					w.west.fails("replication verify docs", "not-deleted")
					return
				}
				w.west.do("replication verify docs")
				w.west.do("replication failover docs --to east --yes")
				w.east.wantsVersions("k", 0)
			})
		})
	}
}

func TestRulesOfAStandbyExpireNoCurrentObject(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		w.west.root.do("PUT docs/k", "live")
		w.west.drain()
		w.east.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.east.wantsCurrent("docs/k", "live")
		w.west.do("replication verify docs", "are equal: 1 version")
	})
}

func TestMoveStopsAtAMarkerThatOnlyTheDestinationHas(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.both("docs")
		w.west.root.do("PUT docs/k", "live")
		w.east.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		time.Sleep(6 * lifecycleDay)
		w.west.do("replication home docs --here --yes")
		w.west.fails("replication verify docs", "extra", `"k"`)
		w.west.fails("replication failover docs --to east --yes", "differs", `"k"`)
	})
}

func TestS3SiteClaimsOnlyCurrentVersions(t *testing.T) {
	twoSites(t, func(w *world) {
		const limit = "gets only the current version of each key"
		w.plainEast()
		w.west.root.do("PUT docs/k", "first")
		w.west.root.do("PUT docs/k", "second")
		w.west.do("replication add docs east", limit)
		w.west.do("replication status --wait", limit)
		w.west.do("replication verify", limit, "equal in their current versions: 1 version (6 B) compared, 1 noncurrent and not compared")
	})
}

func TestObjectThatHasExpiredAtBothSitesIsSentAgainOnlyOnRequest(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.plainEast()
		w.west.root.do("PUT docs/existing", "cold")
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/new", "cold")
		w.west.drain()
		for _, s := range []*failoverSite{w.east, w.west} {
			s.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
			time.Sleep(4 * lifecycleDay)
		}
		w.east.root.do("DELETE docs?lifecycle", "")
		w.west.do("replication verify docs", "2 expired here and no longer at the destination", "--undelete")
		w.west.do("replication resync docs")
		w.west.drain()
		w.east.root.rejects("GET docs/existing", "", "NoSuchKey")
		w.east.root.rejects("GET docs/new", "", "NoSuchKey")

		w.west.do("replication resync docs --undelete", "sent again: 2")
		w.east.wantsCurrent("docs/existing", "cold")
		w.east.wantsCurrent("docs/new", "cold")
	})
}

func TestObjectThatExpiresBeforeItIsSentStillReachesAnS3Site(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.plainEast()
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		w.west.root.do("PUT docs/existing", "cold")
		time.Sleep(4 * lifecycleDay)
		w.west.do("replication add docs east")
		w.west.drain()
		w.cut()
		w.west.root.do("PUT docs/queued", "cold")
		time.Sleep(4 * lifecycleDay)
		w.heal()
		w.west.drain()
		w.east.wantsCurrent("docs/existing", "cold")
		w.east.wantsCurrent("docs/queued", "cold")
	})
}

// ruleToEast returns a configuration with one rule for the bucket docs, which also has the elements in more.
func ruleToEast(more string) string {
	return "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><Priority>1</Priority><Filter></Filter>" +
		"<Status>Enabled</Status><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>" + more +
		"<Destination><Bucket>arn:aws:s3:east::docs</Bucket></Destination></Rule></ReplicationConfiguration>"
}

func TestObjectFromBeforeItsRuleExpiresOnlyAfterItsCopy(t *testing.T) {
	tier.Integration(t)
	for name, prepare := range map[string]func(*world){
		"cairn": func(w *world) { w.west.root.makeBucket("docs"); w.east.root.makeBucket("docs") },
		"s3":    (*world).plainEast,
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.shortenDays()
				prepare(w)
				w.west.root.do("PUT docs/k", "only copy")
				w.west.root.do("PUT docs?replication", ruleToEast(""))
				w.west.fails("replication status --wait", "WITHOUT EXISTING", "cairn replication resync docs")
				w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
				time.Sleep(10 * lifecycleDay)
				w.west.fails("status --check", "cairn replication resync docs")
				w.west.do("replication resync docs")
				w.west.drain()
				time.Sleep(10 * lifecycleDay)
				w.west.wantsVersions("k", 0)
				w.east.wantsCurrent("docs/k", "only copy")
			})
		})
	}
}

// rulesToEastAndVault returns a configuration that sends a prefix of the bucket docs to east, and everything to vault.
func rulesToEastAndVault(prefix string) string {
	rule := func(priority, prefix, site string) string {
		return "<Rule><Priority>" + priority + "</Priority><Filter><Prefix>" + prefix + "</Prefix></Filter><Status>Enabled</Status>" +
			"<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>" +
			"<Destination><Bucket>arn:aws:s3:" + site + "::docs</Bucket></Destination></Rule>"
	}
	rules := rule("1", prefix, "east") + rule("2", "", "vault")
	return "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role>" + rules + "</ReplicationConfiguration>"
}

// eastAndVault runs a test with each kind of site for east. That gets the keys that begin with "a", and vault gets all.
func eastAndVault(t *testing.T, test func(*world)) {
	for name, prepare := range map[string]func(*world){
		"cairn": func(w *world) { w.west.root.makeBucket("docs"); w.east.root.makeBucket("docs") },
		"s3":    (*world).plainEast,
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.shortenDays()
				prepare(w)
				vault := w.third("vault")
				vault.root.makeBucket("docs")
				w.west.register(vault, vault.root)
				w.west.root.do("PUT docs?replication", rulesToEastAndVault("a"))
				test(w)
			})
		})
	}
}

func TestObjectThatOnlyAnotherSiteGotIsMissedByAWidenedRule(t *testing.T) {
	tier.Integration(t)
	eastAndVault(t, func(w *world) {
		w.west.root.do("PUT docs/k", "only in the vault")
		w.west.drain()
		w.west.root.do("PUT docs?replication", rulesToEastAndVault(""))
		w.west.fails("replication status --wait --timeout 1m", "WITHOUT EXISTING", "cairn replication resync docs")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.west.do("replication resync docs")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "only in the vault")
		time.Sleep(10 * lifecycleDay)
		w.west.wantsVersions("k", 0)
	})
}

func TestWidenedRuleMissesNoObjectThatWasSentOrIsQueued(t *testing.T) {
	tier.Integration(t)
	eastAndVault(t, func(w *world) {
		w.west.root.do("PUT docs/a", "sent")
		w.west.drain()
		w.west.root.putWithCustomerKey("docs/a") // it stays in the queues
		w.west.root.do("PUT docs?replication", rulesToEastAndVault(""))
		time.Sleep(time.Minute)
		got := w.west.do("replication status --json")
		if strings.Contains(got, "lacks_existing") || strings.Contains(got, "walking") {
			w.Errorf("got the status %s, want a finished check that misses nothing", got)
		}
	})
}

func TestRuleForNewObjectsIsCompleteIfItOverlooksNothing(t *testing.T) {
	tier.Integration(t)
	for name, prepare := range map[string]func(*world) (more string){
		"empty bucket": func(*world) string { return "" },
		"copied by an earlier rule": func(w *world) string {
			w.west.root.do("PUT docs/old", "data")
			w.west.do("replication add docs east")
			w.west.drain()
			w.west.root.do("DELETE docs?replication", "")
			return ""
		},
		"left out on purpose": func(w *world) string {
			w.west.root.do("PUT docs/old", "data")
			return "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>"
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.shortenDays()
				w.west.root.makeBucket("docs")
				w.east.root.makeBucket("docs")
				w.west.root.do("PUT docs?replication", ruleToEast(prepare(w)))
				w.west.root.do("PUT docs/new", "data")
				w.west.do("replication status --wait", "up to date (new objects)")
				w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
				time.Sleep(10 * lifecycleDay)
				w.west.wantsVersions("old", 0)
			})
		})
	}
}

func TestExpiredObjectReturnsAsTheManualSays(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.backedUp("", "k")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.west.wantsVersions("k", 0)
		w.west.root.do("DELETE docs?lifecycle", "")
		w.east.do("replication add docs west")
		w.east.do("replication resync docs --undelete")
		w.east.drain()
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
		w.west.wantsCurrent("docs/k", "last copy")
	})
}

func TestVerifyFindsACopyThatTheDestinationHasExpired(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.backedUp("", "k")
		w.east.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.west.fails("replication verify docs", "deleted", "only copy")
	})
}

func TestDestinationWithoutVersioningGetsDeletesOnlyOnRequest(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/early", "last copy")
		w.west.root.do("PUT docs/late", "last copy")
		w.west.drain()
		w.west.root.do("DELETE docs/early", "")
		w.west.drain()
		w.west.do("replication verify docs", "1 expired or deleted at one site and kept at the other")

		w.west.do("replication deletes docs on")
		w.west.root.do("DELETE docs/late", "")
		w.west.do("replication resync docs")
		w.west.drain()
		w.east.root.rejects("GET docs/late", "", "NoSuchKey")
		w.east.wantsCurrent("docs/early", "last copy")

		w.west.do("replication resync docs --deletes")
		w.west.drain()
		w.east.root.rejects("GET docs/early", "", "NoSuchKey")
	})
}

func TestVersionThatLacksAKMSKeyExpiresOnlyAfterItsCopy(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.backedUp("")
		w.east.createKey("east")
		w.west.root.putWithKey("docs/k", "only copy", "alias/aws/s3")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.west.fails("status --check", "SSE-KMS")
		w.west.do("replication add docs east --kms-key alias/east")
		time.Sleep(10 * lifecycleDay)
		w.west.wantsVersions("k", 0)
		w.east.wantsCurrent("docs/k", "only copy")
	})
}

func TestWaitFailsWhileAnObjectCanNeverReplicate(t *testing.T) {
	tier.Integration(t)
	for name, c := range map[string]struct{ prepare, resolve func(*world) }{
		"cairn": {
			func(w *world) { w.west.root.makeBucket("docs"); w.east.root.makeBucket("docs") },
			func(w *world) { w.west.root.erase("docs", "k") },
		},
		"s3": {(*world).plainEast, func(w *world) { w.west.root.do("PUT docs/k", "readable") }},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				c.prepare(w)
				w.west.do("replication add docs east")
				w.west.root.putWithCustomerKey("docs/k")
				w.west.fails("replication status --wait --timeout 1m", `"k" in docs is encrypted with a customer key (SSE-C), so it can never`)
				c.resolve(w)
				w.west.drain()
			})
		})
	}
}

func TestMirrorKeepsBothNullVersions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.do("PUT docs", "")
			s.root.do("PUT docs/k", "only at "+s.name)
			time.Sleep(time.Second)
		}
		w.west.do("replication mirror east --yes", "Enable versioning on all future buckets, and on: docs")
		w.west.drain()
		w.west.do("replication verify", "are equal: 2 versions")
		earlier := w.west.root.ids("docs", "k")[1]
		for _, s := range []*failoverSite{w.west, w.east} {
			s.wantsCurrent("docs/k?versionId=null", "only at east")
			s.wantsCurrent("docs/k?versionId="+earlier, "only at west")
			s.do("verify")
		}
	})
}

func TestLocalBucketStaysLocalThroughFailovers(t *testing.T) {
	tier.Integration(t)
	for name, failOver := range map[string]func(*world){
		"planned": func(w *world) { w.west.do("replication failover --to east --yes") },
		"forced":  func(w *world) { w.east.do("replication failover --force --yes") },
		"replaced": func(w *world) {
			w.west.startEmpty()
			w.east.do("replication failover --force --yes")
			w.west.register(w.east, w.east.root)
			w.east.register(w.west, w.west.root)
			w.east.do("replication mirror west --yes", "local buckets of this store as they are: own")
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				w.east.root.do("PUT own", "")
				w.mirrored("docs")
				failOver(w)
				w.east.drain()
				w.east.do("replication status", "only this store has: own")
				w.east.condition("replication-store", false)
				w.east.do("replication failover --to west --yes")
				w.east.drain()
				w.west.root.rejects("GET own", "", "NoSuchBucket")
				w.east.root.do("PUT own/k", "stays here")
				if got := w.east.root.do("GET own?versioning", ""); strings.Contains(got, "Enabled") {
					w.Errorf("the local bucket has got versioning: %s", got)
				}

				w.east.do("replication mirror --stop --yes")
				w.east.do("replication mirror west --yes")
				w.west.root.gets("GET own/k", "stays here")
			})
		})
	}
}

func TestStatusNamesBucketsWithoutACopy(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("")
		for _, name := range []string{"aaa", "bbb", "ccc", "ddd"} {
			w.west.root.do("PUT "+name, "")
		}
		w.west.do("replication status --wait", "no enabled rule replicates them: aaa, bbb, ccc, ddd\n")
		w.west.do("status", "no copy of aaa, bbb, ccc and 1 more")
	})
}

func TestCopyThatExpiredBeforeTheHomeDiffersUntilTheOperatorDeletesIt(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.both("docs")
		w.west.do("replication deletes docs off")
		w.west.root.do("PUT docs/k", "cold")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireEverything))
		time.Sleep(10 * lifecycleDay)
		w.west.wantsVersions("k", 0)
		w.west.do("replication home docs --here --yes")
		w.west.fails("replication failover docs --to east --yes", "not-deleted", "'cairn replication verify docs'")
		w.west.fails("replication verify docs", "not-deleted", "'cairn replication resync docs --site east --deletes'")
		w.east.wantsCurrent("docs/k", "cold")

		w.west.do("replication deletes docs on")
		w.west.do("replication resync docs --site east --deletes")
		w.west.drain()
		w.east.drain()
		w.west.drain()
		w.west.root.rejects("GET docs/k", "", "NoSuchKey")
		w.east.root.rejects("GET docs/k", "", "NoSuchKey")
		// If the removal of the version overtakes that of its marker, both return until the rule removes them again.
		time.Sleep(10 * lifecycleDay)
		w.west.wantsVersions("k", 0)
		w.east.wantsVersions("k", 0)
		w.west.do("replication failover docs --to east --yes")
	})
}
