//go:build integration

package integration

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

const holdOff = "<LegalHold><Status>OFF</Status></LegalHold>"

func TestReturningPrimaryOpensNoLocalBucketToARevokedUser(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addAdministrator("ann")
		w.west.drain()
		w.cut()
		w.west.fails("user remove ann --yes", "a failover would undo it")
		w.west.root.makeBucket("later")
		w.west.root.do("PUT later/private", "secret")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(time.Minute)
		w.west.do("confirm --plan", "user ann")
		w.west.as(ann.AccessKey, ann.SecretKey).rejects("GET later/private", "", "cairn confirm")
		w.west.wantsCurrent("later/private", "secret")
	})
}

func TestReturningPrimaryKeepsTheDeletesThatItCannotList(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.makeBucket("books")
		vault := w.third("vault")
		vault.root.do("PUT books", "")
		w.west.register(vault, vault.root, "--kind s3 --bucket books")
		w.west.do("replication add books vault --deletes")
		w.west.root.do("PUT docs/k", "x")
		w.west.root.do("PUT books/k", "copy")
		w.west.drain()
		vault.halt()
		w.cut()
		w.west.root.erase("docs", "k")
		w.west.root.do("DELETE books/k", "")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(time.Minute)
		w.west.do("confirm --yes", `"docs/k"`, "books to vault/books", "another confirmation")
		w.east.root.gets("GET docs/k", "NoSuchKey")
		vault.start()
		time.Sleep(2 * time.Minute)
		vault.wantsCurrent("books/k", "copy")
		w.west.do("confirm --yes", `"books/k"`)
		vault.root.gets("GET books/k", "NoSuchKey")
	})
}

func TestRestoredStoreKeepsTheDeletesThatItCannotList(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes", "k", "later")
		w.east.halt()
		w.west.restore(w.west.backUp())
		w.west.root.erase("docs", "k")
		time.Sleep(time.Second)
		w.west.do("confirm --yes", "another confirmation")
		w.west.restart()
		time.Sleep(time.Minute)
		w.west.do("confirm --yes", "another confirmation: docs to east/docs", "Nothing can be confirmed yet")
		w.west.root.erase("docs", "later")
		w.east.start()
		time.Sleep(2 * time.Minute)
		w.east.wantsVersions("later", 0)
		w.east.wantsCurrent("docs/k", "last copy")
		w.west.condition("replication-held", true)
		w.west.do("confirm --yes", `"docs/k"`)
		w.west.drain()
		w.east.wantsVersions("k", 0)
	})
}

func TestRejectingDeletesReleasesNoWeakerLock(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes")
		w.east.root.do("PUT docs?object-lock", lockable)
		w.west.root.do("PUT docs?object-lock", lockable)
		w.west.root.do("PUT docs/held", "", "x-amz-object-lock-legal-hold", "ON")
		w.west.drain()
		w.west.restore(w.west.backUp())
		w.west.root.do("PUT docs/held?legal-hold", holdOff)
		w.west.shows("confirm --plan", `"docs/held"`)
		w.west.do("replication deletes docs off")
		time.Sleep(time.Minute)
		w.east.root.gets("GET docs/held?legal-hold", ">ON<")
		w.west.do("confirm --yes", `"docs/held"`)
		w.east.root.gets("GET docs/held?legal-hold", ">OFF<")
	})
}

func TestQueuedDeleteMarkerWaitsWhenAnS3SiteGetsAnotherEndpoint(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		north := w.third("north")
		north.root.do("PUT docs", "")
		w.west.register(north, north.root, "--kind s3 --bucket docs")
		w.west.do("replication add docs north")
		w.west.root.do("PUT docs/k", "copy")
		w.west.drain()
		w.west.root.do("DELETE docs?replication", "")
		w.west.do("replication add docs east --deletes")
		w.west.drain()
		w.east.halt()
		w.west.root.do("DELETE docs/k", "")
		w.west.do("site add east --kind s3 --replace --yes " + north.keyFlags())
		time.Sleep(time.Minute)
		north.wantsCurrent("docs/k", "copy")
		w.west.do("confirm --yes", `"docs/k"`)
		north.root.gets("GET docs/k", "NoSuchKey")
	})
}

func TestRemovedAdministratorCannotEndTheHold(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addAdministrator("ann")
		w.west.drain()
		saved := w.east.backUp()
		w.west.do("user remove ann --yes")
		w.west.drain()
		w.cut()
		w.east.restore(saved)
		c := &admin.Client{Base: "http://" + w.east.node + ":9001", AccessKey: ann.AccessKey, SecretKey: ann.SecretKey, HTTP: w.east.httpClient()}
		plan, err := admin.GetReplicationHold.Call(w.Context(), c, admin.None{})
		if err == nil {
			err = admin.ConfirmReplicationHold.Call(w.Context(), c, plan.Token)
		}
		testkit.Must(w.T, says(err, "root credentials"))
		_, err = admin.GetHomes.Call(w.Context(), c, "")
		testkit.Must(w.T, err)
		w.east.do("confirm --yes", "works again")
	})
}

func (s *failoverSite) httpClient() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return s.host.Dial(ctx, addr) },
	}}
}

func (s *failoverSite) addAdministrator(name string) admin.UserKey {
	key, root := s.addUser(name, "docs"), s.root.link.Site
	sdktest.Signer{Key: root.AccessKey, Secret: root.SecretKey, Service: "iam"}.PostForm(s.T, s.httpClient(), root.Endpoint+"/",
		"Version", "2010-05-08", "Action", "AttachUserPolicy", "UserName", name, "PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess")
	return key
}

func TestReturningPrimaryListsTheRevocationOfADeletedKey(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addUser("ann", "docs")
		w.west.do("user delete ann --yes --key " + ann.AccessKey)
		w.west.drain()
		w.cut()
		w.west.fails("user revoke --yes "+ann.AccessKey, "revoked here")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(time.Minute)
		w.west.do("confirm --plan", "revocation of access key "+ann.AccessKey)
	})
}

func TestRestoredLifecycleRuleWaitsForTheConfirmation(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		const day = 2 * time.Minute
		w.east.halt()
		w.west.cluster = func(cfg *config.Config) { cfg.LifecycleDay = day }
		w.west.restart()
		w.west.root.do("PUT docs", "")
		w.west.root.do("PUT docs/k", "x")
		w.west.root.do("POST docs/open?uploads", "")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"+
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"))
		saved := w.west.backUp()
		w.west.root.do("DELETE docs?lifecycle", "")
		time.Sleep(3 * day)
		w.west.restore(saved)
		w.west.wantsCurrent("docs/k", "x")
		time.Sleep(3 * day)
		w.west.wantsCurrent("docs/k", "x")
		testkit.Must(w.T, says(w.west.root.do("GET docs?uploads", ""), "<Key>open</Key>"))
		w.west.do("lifecycle status", "metadata was restored")
		w.west.do("confirm --plan", "Bucket docs has lifecycle rules")
		w.west.do("confirm --yes")
		time.Sleep(2 * day)
		w.west.root.rejects("GET docs/k", "", "NoSuchKey")
	})
}

func (s *failoverSite) admin() *admin.Client {
	root := s.root.link.Site
	return &admin.Client{Base: "http://" + s.node + ":9001", AccessKey: root.AccessKey, SecretKey: root.SecretKey, HTTP: s.httpClient()}
}

func (s *failoverSite) holdToken() string {
	plan, err := admin.GetReplicationHold.Call(s.Context(), s.admin(), admin.None{})
	testkit.Must(s.T, err)
	return plan.Token
}

func TestConfirmationReleasesNoDeleteThatFollowsItsList(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	for name, kind := range map[string]struct {
		setUp  func(*world)
		delete func(w *world, key string)
	}{
		"cairn": {
			func(w *world) { w.backedUp("--deletes") },
			func(w *world, key string) { w.west.root.erase("docs", key) },
		},
		"s3": {
			func(w *world) { w.plainEast(); w.west.do("replication add docs east --deletes") },
			func(w *world, key string) { w.west.root.do("DELETE docs/"+key, "") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, func(w *world) {
				kind.setUp(w)
				for _, key := range []string{"listed", "held", "unexamined", "later"} {
					w.west.root.do("PUT docs/"+key, "last copy")
				}
				w.west.drain()
				w.west.restore(w.west.backUp())
				kind.delete(w, "listed")
				w.west.shows("confirm --plan", `"docs/listed"`)
				token := w.west.holdToken()
				kind.delete(w, "held")
				time.Sleep(10 * time.Second)
				w.cut() // so the release must also outlast failed attempts
				kind.delete(w, "unexamined")
				testkit.Must(w.T, admin.ConfirmReplicationHold.Call(w.Context(), w.west.admin(), token))
				time.Sleep(time.Second)
				kind.delete(w, "later")
				w.west.restart()
				w.heal()
				time.Sleep(3 * time.Minute)
				w.east.root.rejects("GET docs/listed", "", "NoSuchKey")
				w.east.root.rejects("GET docs/later", "", "NoSuchKey")
				w.east.wantsCurrent("docs/held", "last copy")
				w.east.wantsCurrent("docs/unexamined", "last copy")
				w.west.do("confirm --yes", `"docs/held"`, `"docs/unexamined"`)
				w.west.drain()
				w.east.root.rejects("GET docs/held", "", "NoSuchKey")
			})
		})
	}
}

func TestConfirmationReleasesNoSettingThatFollowsItsList(t *testing.T) {
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.makeBucket("docs")
		s.addUser("ann", "docs")
		s.restore(s.backUp())
		token := s.holdToken()
		s.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		testkit.Must(s.T, says(admin.ConfirmReplicationHold.Call(s.Context(), s.admin(), token), "nothing was changed"))
		s.do("confirm --yes", "Bucket docs has lifecycle rules")
	})
}

func TestReleasedDeleteWaitsAgainAfterAnotherRestore(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes", "k")
		w.west.restore(w.west.backUp())
		w.west.root.erase("docs", "k")
		w.west.shows("confirm --plan", `"docs/k"`)
		w.east.halt()
		w.west.do("confirm --yes", `"docs/k"`)
		w.west.restore(w.west.backUp())
		w.west.do("confirm --yes", "another confirmation")
		w.east.start()
		time.Sleep(3 * time.Minute)
		w.east.wantsCurrent("docs/k", "last copy")
		w.west.do("confirm --plan", `"docs/k"`)
	})
}
