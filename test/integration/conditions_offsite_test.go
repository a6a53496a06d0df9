//go:build integration

package integration

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// startProvider starts a second store without buckets. Its flags for 'cairn site add' replace those of the manual.
func (s *advisedStore) startProvider() (cloud *machine, flags string) {
	s.Helper()
	cloud = addMachine(s.T, s.network, "cloud", "", "listen: cloud:9000", "admin-listen: cloud:9001", "region: eu-west-1")
	s.nodes = map[string]*machine{"cloud": cloud}
	cloud.start()
	keys, err := config.ReadCredentials(cloud.dir)
	s.must(err)
	s.must(os.WriteFile("cloud.secret", []byte(keys.SecretKey), 0o600))
	return cloud, "--endpoint http://cloud:9000 --no-tls --access-key " + keys.AccessKey
}

// backUp writes a first round to a provider, and returns that.
func (s *advisedStore) backUp() *machine {
	s.Helper()
	cloud, flags := s.startProvider()
	s.do("cairn site add cloud --kind s3 --secret-key-file cloud.secret " + flags)
	s.says(true, "cairn backup start cloud/acme-backup --wait", "is complete")
	return cloud
}

// advanceClocks lets the clocks of the store and its provider jump, because simulated hours take minutes.
func (s *advisedStore) advanceClocks(by time.Duration) {
	s.ahead.Add(int64(by))
	s.nodes["cloud"].ahead.Add(int64(by))
}

// offsiteStates returns the states of a store with a backup.
func offsiteStates() []advised {
	return []advised{
		{name: "provider down", id: "offsite-failing:cloud/acme-backup", says: "the site is unreachable", words: true,
			cause: func(s *advisedStore) {
				s.backUp().halt()
				s.advanceClocks(24 * time.Hour)
			}, last: func(s *advisedStore) { s.nodes["cloud"].start() }},
	}
}

// withFilledStore runs fn with a filled store, in simulated time.
func withFilledStore(t *testing.T, fn func(*advisedStore)) {
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{machine: newMachine(t)}
		s.start()
		defer func() {
			for _, m := range s.nodes {
				m.halt()
			}
			s.halt()
		}()
		s.fill()
		fn(s)
	})
}

func TestOffsiteBackupWorksAsTheManualSays(t *testing.T) {
	tier.Integration(t)
	compare, marked := testkit.Excerpts(t), map[string][]string{}
	for _, page := range []string{"docs/start/backup.md", "docs/guides/offsite.md"} {
		for _, m := range blocks.FindAllStringSubmatch(testkit.ReadPage(t, page), -1) {
			marked[m[1]] = commandsOf(m[2])
		}
	}
	withFilledStore(t, func(s *advisedStore) {
		_, flags := s.startProvider()
		printed := s.says(true, "cairn status", "There is no backup elsewhere")
		for _, command := range marked["offsite: start"] {
			printed += s.do(strings.NewReplacer("sudo ", "", "--endpoint https://s3.example.net --access-key KEY", flags).Replace(command))
		}
		printed += s.says(true, "cairn status", "The last backup in cloud/acme-backup is less than a minute old.")
		s.says(false, "cairn site remove cloud --yes", "run 'cairn backup stop' first")
		s.versioning("Enabled")
		s.says(false, "cairn replication add photos cloud/acme-backup", "--replace and --bucket")
		for _, command := range slices.Concat(marked["offsite: tiers"], marked["offsite: settings"]) {
			printed += s.do(command)
		}
		s.says(true, "cairn status", "backups are stopped")
		s.says(true, "cairn site list", "19.1 MiB/s")
		s.says(true, "cairn backup start cloud/acme-backup --plan", "every 6 hours, and keep each round for 90 days")
		s.says(true, "cairn backup start cloud/acme-backup --wait", "The passphrase exists since")
		s.do("cairn backup stop")
		s.do("cairn site remove cloud --yes")
		s.says(true, "cairn status", "It was stopped")
		s.advanceClocks(7 * 24 * time.Hour)
		s.condition("backup-changed:cloud/acme-backup", false)
		s.says(true, "cairn status", "There is no backup elsewhere")
		compare(printed)
	})
}

func TestOffsiteTierWorksAsTheManualSays(t *testing.T) {
	tier.Integration(t)
	var commands []string
	for _, m := range blocks.FindAllStringSubmatch(testkit.ReadPage(t, "docs/guides/offsite-tier.md"), -1) {
		if m[1] == "offsite: tier" {
			commands = commandsOf(m[2])
		}
	}
	withFilledStore(t, func(s *advisedStore) {
		_, flags := s.startProvider()
		for _, command := range commands {
			s.do(strings.ReplaceAll(command, "--endpoint https://s3.example.com --access-key KEY", flags))
		}
		s.says(true, "cairn status", "The data of GLACIER depends on the provider of cloud/acme-cold.")
	})
}

func TestBackupStartChangesOnlyWhatItNames(t *testing.T) {
	tier.Integration(t)
	withFilledStore(t, func(s *advisedStore) {
		cloud, flags := s.startProvider()
		s.do("cairn site add cloud --kind s3 --secret-key-file cloud.secret " + flags)
		s.must(os.WriteFile("short", []byte("hunter2"), 0o600))
		for args, want := range map[string]string{
			"": "specify SITE/BUCKET", "cloud": "not a bucket at a site", "other/acme": "no site has this name", "cloud/acme/../x": "prefix",
			"cloud/acme --every 5s": "at least a minute", "cloud/acme --keep 0": "1 to", "cloud/acme --bandwidth 5B/s": "at least",
			"cloud/acme --passphrase @short": "too short",
		} {
			s.says(false, "cairn backup start "+args, want)
		}
		if buckets := cloud.send("GET", "/", ""); strings.Contains(buckets, "acme") || len(s.status().Offsite) > 0 {
			s.Fatalf("want no change after invalid input, got %s and %+v", buckets, s.status().Offsite)
		}

		s.do("cairn audit start --file")
		out := s.says(true, "cairn backup start cloud/acme --every 2h --keep 7 --wait", "is complete: 4 objects")
		passphrase := regexp.MustCompile(`passphrase  (\S+)`).FindStringSubmatch(out)[1]
		out = s.says(true, "cairn backup start --keep 9 --wait", "every 2 hours, and keeping each round for 9 days")
		s.must(os.WriteFile("own", []byte("a passphrase of my own"), 0o600))
		out += s.says(true, "cairn backup start --passphrase @own", "Your passphrase opens the backup")
		time.Sleep(time.Minute) // until the audit trail has the calls
		out += s.says(true, "cairn audit find --json", "cloud/acme") + s.do("cairn status --json") + s.log.String()
		if strings.Contains(out, passphrase) || strings.Contains(out, "of my own") {
			s.Errorf("want no passphrase in the output, the audit trail or the log, got:\n%s", out)
		}

		cloud.halt()
		s.advanceClocks(4 * time.Hour)
		s.condition("backup-late", true)
		s.condition("offsite-failing:cloud/acme", true)
		warnings := slices.DeleteFunc(s.status().Warnings, func(w string) bool {
			return !strings.Contains(w, "backup") || strings.Contains(w, "another passphrase")
		})
		if len(warnings) != 1 || !strings.Contains(warnings[0], "the site is unreachable") {
			s.Errorf("want one warning with the cause, got %q", warnings)
		}
		cloud.start()
		s.condition("backup-late", false)
	})
}

func TestForgottenWriterIsNoLongerReported(t *testing.T) {
	tier.Integration(t)
	withFilledStore(t, func(s *advisedStore) {
		_, flags := s.startProvider()
		other := addMachine(s.T, s.network, "other", "", "listen: other:9000", "admin-listen: other:9001")
		s.nodes["other"] = other
		other.start()
		s.must(os.WriteFile("shared", []byte("a passphrase of two stores"), 0o600))
		for _, m := range []*machine{other, s.machine} {
			m.do("cairn site add cloud --kind s3 --secret-key-file cloud.secret " + flags)
		}
		other.do("cairn backup start cloud/acme --passphrase @shared --wait")
		other.halt()
		s.says(false, "cairn backup start cloud/acme", "another store has written there")
		s.do("cairn backup start cloud/acme --passphrase @shared --wait")
		s.condition("offsite-shared:cloud/acme", true)
		s.says(true, "cairn backup list --json", `"other_writers"`)
		list := s.do("cairn backup list")
		own := regexp.MustCompile(`this store is writer (\w+)`).FindStringSubmatch(list)[1]
		s.says(false, "cairn backup forget --yes "+own, "that is this store")
		s.says(false, "cairn backup forget --yes 0123456789ab", "no store with this name")
		s.do(advice(list)[0] + " --yes")
		s.condition("offsite-shared:cloud/acme", false)
	})
}
