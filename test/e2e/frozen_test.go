//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/cmd/cairn/cli/show"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// withFrozen runs a subtest with a copy of the frozen store of each release.
func withFrozen(t *testing.T, releases []release, kind frozenKind, test func(*testing.T, *thawed)) {
	sideBySide(t, releases, func(t *testing.T, from release) { test(t, thaw(t, frozenDir, from, kind)) })
}

// wantContents compares the store with its manifest, except for things whose names contain one of but.
func (s *thawed) wantContents(p *process, when string, but ...string) {
	s.t.Helper()
	s.contents.same(p, when, but...)
	if len(but) == 0 && s.contents.plain != s.manifest.Unencrypted {
		s.t.Errorf("%s, %d versions are not encrypted, want %d", when, s.contents.plain, s.manifest.Unencrypted)
	}
}

// wantConverted checks that the store has kept its format, or was converted to the oldest one that serves.
func (s *thawed) wantConverted() {
	s.t.Helper()
	want := max(s.from.format, uint32(topology.FormatOldest))
	if got := s.all[0].status().Format; got.Store != want {
		s.t.Errorf("the store serves with %+v, want format %d", got, want)
	}
}

// writeNew writes an inline, a replicated and an erasure-coded object, and returns a function that reads them.
func (s *thawed) writeNew(p *process) (read func(*process)) {
	s.t.Helper()
	bucket, sizes := newBucket(s.t, p.endpoint), []int64{100, 5000, 300_000}
	for _, size := range sizes {
		put(s.t, p.client(), bucket, fmt.Sprint(size), noiseBytes(1, size))
	}
	return func(p *process) {
		s.t.Helper()
		for _, size := range sizes {
			wantObject(s.t, p.client(), bucket, fmt.Sprint(size), noiseBytes(1, size))
		}
	}
}

// wantVerified waits for the repairs, and runs 'cairn verify' without letting it mend anything.
func (s *thawed) wantVerified() {
	s.t.Helper()
	s.all[0].waitWhole(clusterMax)
	wait.NoError(s.t, clusterMax, func() error {
		r := s.all[0].verify()
		var text strings.Builder
		show.Report(&text, &r)
		// For a moment, a converted store has better placement groups for its colder classes, and has not left the old ones.
		if r.Found > 0 && int(r.Found) == strings.Count(text.String(), "zone rule:") {
			return fmt.Errorf("cairn verify says: %s", &text)
		}
		if r.Found > 0 {
			s.t.Errorf("cairn verify is not clean:\n%.4000s", &text)
		}
		return nil
	})
}

// use takes a running store through writes, a crash and the end of the upgrade.
func (s *thawed) use() {
	s.t.Helper()
	first, last, e := s.all[0], s.all[len(s.all)-1], s.contents
	s.wantConverted()
	s.wantContents(last, "after the conversion")
	s.wantVerified()
	if password := s.manifest.UserPassword; password != "" {
		// 409 accepts the password, and asks the user to choose a new one.
		right, wrong := signInStatus(s.t, s.console, "reader", password), signInStatus(s.t, s.console, "reader", password+"x")
		if right != http.StatusConflict || wrong != http.StatusUnauthorized {
			s.t.Errorf("the stored password gets %d, and a wrong one %d", right, wrong)
		}
	}
	if s.from.format >= 4 {
		for command, want := range map[string]string{"bucket history": historyDays, "limits list --bucket": historyQuota} {
			if _, out, why := first.admins(append(strings.Fields(command), historyBucket, "--json")...); !strings.Contains(out, want) {
				s.t.Errorf("cairn %s says %s%s, want %s", command, out, why, want)
			}
		}
	}
	if s.from.format >= 7 {
		if got := first.mustAdmin("public-url"); !strings.Contains(got, frozenPublicURL) {
			s.t.Errorf("cairn public-url says %s, want %s", got, frozenPublicURL)
		}
	}
	read := s.writeNew(first)
	for _, p := range s.all {
		p.kill()
	}
	startAll(s.all)
	wait.NoError(s.t, clusterMax, func() error { // it is refused until the nodes have heard from each other
		if code, _, why := first.cairn("finalize"); code != 0 {
			return fmt.Errorf("cairn cluster finalize: %s", why)
		}
		return nil
	})
	s.wantContents(first, "after a restart, with the newest format")
	read(last)
	e.complete("open", e.open)
	wantObject(s.t, last.client(), plainBucket, "open", uploadedBytes(repeatingBytes))
	e.put(plainBucket, "told later", 10, nil)
	if _, events, why := first.cairn("events", "tail", plainBucket, "--no-follow"); !strings.Contains(events, "told+later") {
		s.t.Errorf("want an event from the stored rule and target, got %s%s", events, why)
	}
	s.wantVerified()
}

func TestFrozenProcessOpensWhole(t *testing.T) {
	withFrozen(t, allReleases(), frozenProcess, func(_ *testing.T, s *thawed) {
		startAll(s.all)
		s.use()
	})
}

func TestFrozenNodesOpenWhole(t *testing.T) {
	withFrozen(t, allReleases(), frozenCluster, func(t *testing.T, s *thawed) {
		for i, p := range s.all {
			if got := unappliedEntries(t, p); got < unappliedMin {
				t.Fatalf("%s has only %d Raft entries to replay", s.names[i], got)
			}
		}
		startAll(s.all)
		s.use()
	})
}

func TestFrozenNodesServeWithAMajority(t *testing.T) {
	tier.Release(t)
	withFrozen(t, allReleases(), frozenCluster, func(_ *testing.T, s *thawed) {
		majority, late := s.all[:2], s.all[2]
		startAll(majority)
		s.wantConverted()
		s.wantContents(majority[1], "without a node", "ONEZONE_IA")
		read := s.writeNew(majority[0])
		startAll(s.all[2:])
		s.wantVerified()
		s.wantContents(late, "at the node that came late")
		read(late)
	})
}

func TestFrozenNodesAreRecoveredWithoutAMajority(t *testing.T) {
	tier.Release(t)
	withFrozen(t, allReleases(), frozenCluster, func(t *testing.T, s *thawed) {
		survivor, lost := s.all[0], s.all[1:]
		survivor.launch()
		survivor.awaitRecovery(s.names[1:])
		survivor.waitReady(clusterMax)
		s.wantConverted()
		s.confirm()
		wantObject(t, survivor.client(), plainBucket, "a", repeatingBytes(objectSeed("a", 100), 100))
		for _, p := range lost { // most objects need their shards
			p.launch()
		}
		rejoinAll(t, survivor, lost)
		s.wantVerified()
		s.wantContents(lost[0], "after the recovery")
		s.writeNew(lost[1])(survivor)
	})
}

// confirm lets the users work again after a recovery or restore.
func (s *thawed) confirm() {
	s.t.Helper()
	if code, out, why := s.all[0].admins("confirm", "--yes"); code != 0 {
		s.t.Fatalf("cairn confirm: exit %d: %s%s", code, out, why)
	}
}

func releasesWithBackups() []release { return allReleases()[1:] }

func TestFrozenBackupOfAProcessRestores(t *testing.T) {
	withFrozen(t, releasesWithBackups(), frozenProcess, restoreFrozenBackup)
}

func TestFrozenBackupOfNodesRestores(t *testing.T) {
	tier.Release(t)
	withFrozen(t, releasesWithBackups(), frozenCluster, restoreFrozenBackup)
}

// restoreFrozenBackup deletes all metadata, and restores it as docs/failures/recovery.md says.
func restoreFrozenBackup(t *testing.T, s *thawed) {
	for _, p := range s.all {
		for _, name := range []string{"raftlog", "state"} {
			dirs, err := filepath.Glob(filepath.Join(p.data, "*", "*", name))
			testkit.Must(t, err)
			for _, dir := range dirs {
				testkit.Must(t, os.RemoveAll(dir))
			}
		}
	}
	first, others := s.all[0], s.all[1:]
	for _, p := range others {
		p.launch()
	}
	wait.NoError(t, clusterMax, func() error { // it is refused until the other nodes respond
		if code, out, why := first.cairn("restore", "--from", s.backup); code != 0 {
			return fmt.Errorf("cairn restore metadata: %s%s", out, why)
		}
		return nil
	})
	first.launch()
	for _, p := range s.all {
		p.waitReady(clusterMax)
	}
	s.wantConverted()
	s.confirm()
	s.wantVerified()
	s.wantContents(s.all[len(others)], "after the restore")
	s.writeNew(first)(first)
}
