//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const (
	shortDay    = 20 * time.Second
	usersWait   = "the requests of users and the public"
	expiryWaits = "lifecycle rules and other automatic deletions"
)

// drivesStore is a single-node store whose bucket docs has the object k, a lifecycle rule for old/, and the user ann.
type drivesStore struct {
	*failoverSite
	ann siteClient
}

func storeWithDrives(t *testing.T, drives int, test func(*drivesStore)) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		sim := netsim.New(1)
		defer sim.Close()
		s := &drivesStore{failoverSite: &failoverSite{T: t, name: "west", node: "west", dir: t.TempDir(), fs: memfs.New()}}
		s.host = memnet.New(sim).Host(netsim.Place{Node: "west", Zone: "west"})
		s.cluster = func(cfg *config.Config) { cfg.DrivesPerZone, cfg.LifecycleDay = drives, shortDay }
		keys, _, err := config.EnsureCredentials(s.dir)
		testkit.Must(t, err)
		s.root = s.as(keys.AccessKey, keys.SecretKey)
		s.start()
		defer s.halt()
		s.root.do("PUT docs", "")
		s.root.do("PUT docs/k", "secret")
		s.root.do("PUT docs?lifecycle", `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>
			<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>`)
		key := s.addUser("ann", "docs")
		s.ann = s.as(key.AccessKey, key.SecretKey)
		s.awaitVoters(drives)
		test(s)
	})
}

func (s *drivesStore) drive(n int) string { return path.Join(s.dir, fmt.Sprint("zone-a/drive-", n)) }

func (s *drivesStore) awaitVoters(n int) {
	s.Helper()
	wait.Until(s.T, 5*time.Minute, "the voters of all groups", func() bool {
		var st status.Status
		out, _ := s.run("status --json") // it fails while a drive is down
		differs := func(g status.Group) bool { return g.Voters != n }
		return json.NewDecoder(strings.NewReader(out)).Decode(&st) == nil && len(st.Groups) > 0 && !slices.ContainsFunc(st.Groups, differs)
	})
	time.Sleep(5 * time.Second) // drives.json follows
}

// recoverWithout replaces drives with empty ones, carries out the plan, and returns its text.
func (s *drivesStore) recoverWithout(drives ...int) string {
	s.Helper()
	s.halt()
	for _, n := range drives {
		testkit.Must(s.T, s.fs.RemoveTree(s.drive(n)))
		testkit.Must(s.T, s.fs.MkdirAll(s.drive(n), 0o755))
	}
	cfg := config.Default()
	cfg.DataDir = s.dir
	s.cluster(&cfg)
	plan, err := core.RecoverStopped(s.Context(), cfg, core.Env{FS: s.fs}, "", nil, true)
	testkit.Must(s.T, err)
	_, err = core.RecoverStopped(s.Context(), cfg, core.Env{FS: s.fs}, "", plan.Lost, false)
	testkit.Must(s.T, err)
	s.start()
	var text strings.Builder
	show.RecoverPlan(&text, &plan)
	return text.String()
}

// wantsWarning checks the sentence in the status that says what waits.
func (s *drivesStore) wantsWarning(waiting string) {
	s.Helper()
	wait.NoError(s, time.Minute, func() error {
		out, _ := s.run("status")
		return says(out, "these wait until you run 'cairn confirm': "+waiting+".\n")
	})
}

// wantsRuleToWait checks that the lifecycle rule deletes an object only after the confirmation.
func (s *drivesStore) wantsRuleToWait() {
	s.Helper()
	s.root.do("PUT docs/old/k", "due")
	time.Sleep(3 * shortDay)
	s.wantsCurrent("docs/old/k", "due")
	s.do("confirm --yes", "Bucket docs has lifecycle rules")
	time.Sleep(2 * shortDay)
	s.root.rejects("GET docs/old/k", "", "NoSuchKey")
}

func TestRecoveryOfAMajorityHoldsPermissionsAndRules(t *testing.T) {
	storeWithDrives(t, 3, func(s *drivesStore) {
		testkit.Must(s.T, says(s.recoverWithout(2, 3), "users, public access and automatic deletions wait"))
		s.ann.rejects("GET docs/k", "", "cairn confirm")
		s.wantsWarning(usersWait + ", " + expiryWaits)
		s.restart()
		s.ann.rejects("GET docs/k", "", "cairn confirm")
		s.do("confirm --plan", "User ann")
		s.wantsRuleToWait()
		s.restart()
		s.ann.do("GET docs/k", "")
		s.do("confirm", nothingWaits)
	})
}

func TestRecoveryOfTwoDrivesServesUsersAndHoldsRules(t *testing.T) {
	storeWithDrives(t, 2, func(s *drivesStore) {
		testkit.Must(s.T, says(s.recoverWithout(1), "also confirms its users"))
		s.ann.do("GET docs/k", "")
		s.wantsWarning(expiryWaits)
		s.wantsRuleToWait()
	})
}
