//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

func TestRestoredStoreWithoutSitesHoldsItsPermissions(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.makeBucket("docs")
		s.root.do("PUT docs/k", "secret")
		s.root.do("DELETE docs?publicAccessBlock", "")
		s.root.do("PUT docs?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::docs/*"}]}`)
		key, stored := s.addUser("ann", "docs"), s.addRootKey()
		ann, saved := s.as(key.AccessKey, key.SecretKey), s.backUp()
		for range 2 { // a confirmation does not cover the next restore
			s.restore(saved)
			ann.rejects("GET docs/k", "", "cairn confirm")
			s.restart()
			time.Sleep(time.Minute)
			stored.rejects("GET docs/k", "", "cairn confirm")
			testkit.Must(s.T, says(s.anonymous("docs/k"), "409"))
			s.root.do("PUT docs/new", "x")
			s.condition("replication-held", true)
			s.do("confirm --plan", "User ann", key.AccessKey, stored.link.Site.AccessKey, "Bucket docs has a public policy")
			s.do("user delete ann --yes")
			s.do("confirm --yes", "confirmed")
			stored.do("GET docs/k", "")
			testkit.Must(s.T, says(s.anonymous("docs/k"), "secret"))
			ann.rejects("GET docs/k", "", "InvalidAccessKeyId")
			s.condition("replication-held", false)
		}
	})
}

func TestRestoredStoreThatGrantsNothingNeedsNoConfirmation(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.makeBucket("docs")
		s.restore(s.backUp())
		s.shows("confirm --plan", "Nothing waits")
		key := s.addUser("ann", "docs")
		s.as(key.AccessKey, key.SecretKey).do("GET docs", "")
	})
}

func TestRestoredDestinationTakesReplicasOfAStoredKeyAfterTheConfirmation(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.register(w.east, w.east.addRootKey())
		w.backedUp("", "k")
		w.east.restore(w.east.backUp())
		w.west.root.do("PUT docs/new", "later")
		time.Sleep(time.Minute)
		w.east.root.rejects("GET docs/new", "", "NoSuchKey")
		w.east.do("confirm --yes")
		w.west.drain()
		w.east.wantsCurrent("docs/new", "later")
	})
}

func TestStatusDoesNotCallAHeldDeleteFailed(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes", "k")
		w.west.restore(w.west.backUp())
		w.west.root.erase("docs", "k")
		time.Sleep(time.Minute)
		for _, command := range []string{"replication status", "status"} {
			if out, _ := w.west.run(command); strings.Contains(out, "remove the cause") || !strings.Contains(out, "Changes wait for") {
				w.Errorf("'cairn %s' must ask only for a confirmation:\n%s", command, out)
			}
		}
	})
}

func TestRestoredStoreMirrorsNoUnconfirmedPermissions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.east.addRootKey()
		w.east.restore(w.east.backUp())
		w.east.fails("replication mirror west --yes", "first run 'cairn confirm'")
	})
}

func TestRestoredShareLinkOfRootWaitsForTheConfirmation(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.cluster = func(cfg *config.Config) { cfg.ConsoleListen = s.node + ":9002" }
		s.restart()
		s.root.makeBucket("docs")
		s.root.do("PUT docs/k", "secret")
		jar, err := cookiejar.New(nil)
		testkit.Must(s.T, err)
		browse := func(method, path, body string) string {
			r, err := http.NewRequestWithContext(s.Context(), method, "http://"+s.node+":9002/"+path, strings.NewReader(body))
			testkit.Must(s.T, err)
			r.Header.Set("X-Cairn-Console", "1")
			browser := s.httpClient()
			browser.Jar = jar
			res, err := browser.Do(r)
			testkit.Must(s.T, err)
			defer res.Body.Close()
			out, err := io.ReadAll(res.Body)
			testkit.Must(s.T, err)
			return string(out)
		}
		browse("POST", "api/session", fmt.Sprintf(`{"name":%q,"secret":%q}`, s.root.link.Site.AccessKey, s.root.link.Site.SecretKey))
		created := browse("POST", "api/links", fmt.Sprintf(`{"bucket":"docs","key":"k","until":%q}`, time.Now().Add(time.Hour).Format(time.RFC3339)))
		testkit.Must(s.T, says(created, "link/"))
		var link struct{ ID, Path string }
		testkit.Must(s.T, json.Unmarshal([]byte(created), &link))
		stored := s.addRootKey().link.Site
		s.restore(s.backUp())
		time.Sleep(time.Minute)
		testkit.Must(s.T, says(browse("GET", link.Path+"?as=save", ""), "Try again later"))
		testkit.Must(s.T, says(browse("GET", "api/links", ""), link.ID))
		browse("POST", "api/session", fmt.Sprintf(`{"name":%q,"secret":%q}`, stored.AccessKey, stored.SecretKey))
		testkit.Must(s.T, says(browse("GET", "api/links", ""), "cairn confirm"))
		testkit.Must(s.T, says(browse("DELETE", "api/links/"+link.ID, ""), "cairn confirm"))
		s.do("confirm --yes", "Share link "+link.ID)
		testkit.Must(s.T, says(browse("GET", link.Path+"?as=save", ""), "secret"))
	})
}

func TestRestoredRulesOfAnAccountThatIsNotConfiguredWait(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.other().do("PUT docs", "")
		s.other().do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		s.cluster = func(cfg *config.Config) { cfg.Accounts = nil }
		s.restore(s.backUp())
		time.Sleep(time.Minute)
		s.do("confirm --plan", "Bucket docs has lifecycle rules")
	})
}

func TestPlanAfterARestoreNamesAPendingShorterHistory(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.makeBucket("docs")
		s.do("bucket history docs --days 30")
		s.do("bucket history docs --days 1")
		s.restore(s.backUp())
		s.shows("confirm --plan", "from 30 to 1 days", "'cairn bucket history docs --days 30'")
		s.do("bucket history docs --days 30")
		s.do("confirm --plan", "a period of 30 days")
	})
}

func TestEndOfAPairReleasesNoRestoredPermissions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.do("bucket history docs --days 30")
		key := w.west.addUser("ann", "docs")
		ann := w.west.as(key.AccessKey, key.SecretKey)
		w.west.drain()
		w.west.restore(w.west.backUp())
		time.Sleep(time.Minute)
		w.west.do("replication mirror --stop --yes")
		ann.rejects("GET docs", "", "cairn confirm")
		w.west.do("confirm --yes", "delete nothing yet")
		ann.do("GET docs", "")
		w.west.restore(w.west.backUp())
		ann.rejects("GET docs", "", "cairn confirm")
	})
}

func TestRestoredRuleLowersNoProtection(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		const day = 10 * time.Second
		s.cluster = func(cfg *config.Config) { cfg.LifecycleDay = day }
		s.restart()
		s.root.do("PUT docs", "")
		s.root.do("PUT docs/k", strings.Repeat("x", 200_000))
		s.root.do("PUT docs?lifecycle", lifecycleRule("<Transition><Days>30</Days><StorageClass>ONEZONE_IA</StorageClass></Transition>"))
		saved := s.backUp()
		s.root.do("DELETE docs?lifecycle", "")
		time.Sleep(32 * day)
		s.restore(saved)
		time.Sleep(time.Minute)
		s.do("confirm --plan", "Bucket docs has lifecycle rules")
		if strings.Contains(s.root.do("GET docs", ""), "ONEZONE_IA") {
			s.Error("the object has moved to ONEZONE_IA, want it to wait for the confirmation")
		}
		s.do("confirm --yes")
		time.Sleep(3 * day)
		testkit.Must(s.T, says(s.root.do("GET docs", ""), "ONEZONE_IA"))
	})
}

func TestTwoRestoredStoresDoNotReleaseEachOthersPermissions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		key := w.west.addUser("ann", "docs")
		w.west.drain()
		west, east := w.west.backUp(), w.east.backUp()
		w.west.do("user remove ann --yes")
		w.west.drain()
		w.east.halt()
		w.west.restore(west)
		w.east.restore(east)
		time.Sleep(2 * time.Minute)
		for _, s := range []*failoverSite{w.west, w.east} {
			s.do("confirm --plan", key.AccessKey)
			s.as(key.AccessKey, key.SecretKey).rejects("GET docs", "", "cairn confirm")
		}
	})
}

func TestRestoredArchiveTierWaitsForTheConfirmation(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 1, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.do("PUT docs", "")
		s.root.do("PUT docs?intelligent-tiering&id=a", `<IntelligentTieringConfiguration><Id>a</Id><Status>Enabled</Status>
			<Tiering><AccessTier>ARCHIVE_ACCESS</AccessTier><Days>90</Days></Tiering></IntelligentTieringConfiguration>`)
		s.restore(s.backUp())
		time.Sleep(time.Minute)
		s.do("confirm --plan", "Bucket docs archives objects")
	})
}
