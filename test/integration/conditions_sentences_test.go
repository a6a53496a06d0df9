//go:build integration

package integration

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

// sentencesElsewhere returns the commands in sentences that other tests run, because they need real processes.
func sentencesElsewhere() []string {
	return []string{
		// These two need a restore: testdata/release-after-lost-data.txt in test/model.
		"cairn salvage relink", "cairn salvage release --force",
		// These need a recovery and a node that returns: recover-lagging in test/model.
		"cairn rejoin a1", "cairn rejoin c1", "cairn recover --from 00000000",
		"cairn rejoin a1:/mnt/disk1", // TestDriveWithWritesThatTheRecoveryLacksWaitsForTheOperator
		// TestRevokingAFormerRootSecretEndsWhatItCreated in server replaces the root credentials.
		"cairn user revoke rootaccesskey --keep AKIARTEPPRWN56KRE3EP",
		"cairn user enable '(account)' --key AKIAOPTCB6KWRUND2LB7",
		// These need a provider: TestForgottenWriterIsNoLongerReported and TestBackupStartChangesOnlyWhatItNames.
		"cairn backup list --json", "cairn backup forget 0123456789ab", "cairn backup start --passphrase @FILE",
		// TestObjectsReturnFromARoundWhoseKeysWereAboutToBeDeleted runs these two in a restored store.
		"cairn keys cancel-deletion alias/doomed", "cairn keys enable alias/doomed",
		"cairn lifecycle simulate photos --rules -", // TestDocsInlineClientCommandsWork in test/e2e
		"cairn dev --simulate-network rules.json",   // TestDocsServerCommandsWork in test/release/dist, like the next one
		"cairn server --node c1 --zone c --join-token @c1.token --drive path=/mnt/disk1 --drive path=/mnt/disk2 --listen :9000",
	}
}

// TestSentencesOfTheManualHaveWorkingCommands runs the commands of cairn that the manual has only in sentences and
// tables. It fails for such a command that neither a block nor this test has.
func TestSentencesOfTheManualHaveWorkingCommands(t *testing.T) {
	tier.Integration(t)
	ran, mentioned := sentencesElsewhere(), map[string]string{}
	for _, page := range testkit.ManualPages(t) {
		text := testkit.ReadPage(t, page)
		for _, m := range blocks.FindAllStringSubmatch(text, -1) {
			ran = append(ran, commandsOf(m[2])...)
		}
		for _, span := range regexp.MustCompile("(?s)```.*?```|`([^`]+)`").FindAllStringSubmatch(text, -1) {
			for _, c := range commandsOf(strings.ReplaceAll(span[1], "\n", " ")) {
				if c = strings.TrimPrefix(c, "sudo "); strings.HasPrefix(c, "cairn ") {
					mentioned[c] = page
				}
			}
		}
	}
	compare, printed := testkit.Excerpts(t), ""
	t.Chdir(t.TempDir())
	for _, story := range []func(*testing.T, func(*machine, string)){
		storeSentences, mediaSentences, asideSentences, siteSentences, rootSentences,
	} {
		bubble.Test(t, func(t *testing.T) {
			story(t, func(m *machine, line string) {
				t.Helper()
				ran = append(ran, line)
				out, failed := m.run(line)
				printed += out
				if failed != "" {
					t.Errorf("%s: want success, got %s\n%s", line, failed, out)
				}
			})
		})
	}
	compare(printed)
	for mention, page := range mentioned {
		if !slices.ContainsFunc(ran, func(line string) bool { return fills(line, mention) }) {
			t.Errorf("%s: %s: run it in this test", page, mention)
		}
	}
}

// fills reports whether a command line has the words of a mention in the same order. A word in capital letters stands
// for any value.
func fills(line, mention string) bool {
	want := strings.Fields(strings.NewReplacer(" ...", "", "[NODE:]", "NODE:").Replace(mention))
	for word := range strings.FieldsSeq(line) {
		if len(want) > 0 && (word == want[0] || regexp.MustCompile(`^[A-Z:]+$`).MatchString(want[0]) && word[0] != '-') {
			want = want[1:]
		}
	}
	return len(want) == 0
}

// storeSentences runs the commands for one store, on a cluster.
func storeSentences(t *testing.T, told func(*machine, string)) {
	r := &reader{}
	r.begin(t)
	defer r.end()
	before()["cairn keys service add"](r)
	r.halt()
	r.setting("encrypt-metadata", "true")
	r.start()
	for _, line := range []string{
		"cairn health", "cairn try --endpoint http://a1:9000", "cairn status --all", "cairn status --json", "cairn usage --json", "cairn verify --repair",
		"cairn public-url http://a1:9000", "cairn public-url --json", "cairn public-url --remove",
		"cairn lifecycle status --json",
		"cairn version", "cairn cluster pause", "cairn cluster resume", "cairn workers", "cairn workers --json",
		"cairn usage --month 2000-01 --json", "cairn mapping list --json", "cairn ldap show --json",
		"cairn protect", "cairn protect auto --plan", "cairn protect auto", "cairn protect auto --class GLACIER",
		"cairn audit start --file", "cairn audit start --file --when-full drop", "cairn audit status", "cairn audit stop",
		"cairn user create ann --bucket photos --read-only", "cairn user list --json", "cairn user show ann --json",
		"cairn auth explain --as ann s3:GetObject photos/1 --json",
		"cairn encrypt start photos", "cairn encrypt status --json", "cairn encrypt stop photos",
		"cairn keys create --alias photos", "cairn keys list", "cairn keys rotate metadata",
		"cairn keys service add vault vault https://vault.example.com:8200 --secret token=@vault.token --try payments",
		"cairn keys create --service vault --remote payments --alias payments", "cairn keys rotate alias/payments",
		"cairn events target add hooks log", "cairn events target add ops log", "cairn alarms tell ops --room-days 30", "cairn alarms --json",
		"cairn events target kinds webhook", "cairn events target list", "cairn events target list --json", "cairn events status --json",
		"cairn events dead", "cairn events dead hooks", "cairn events replay hooks --dead", "cairn events discard hooks",
		"cairn events target remove hooks --force",
	} {
		told(r.machine, line)
		time.Sleep(time.Second)
	}

	r.do("cairn user create backup --bucket photos --read-write")
	r.copy("OLDKEY", `\b(AKIA\w+)`, r.do("cairn user show backup"))
	r.do("cairn user rotate backup")
	r.send("PUT", "/photos?policy", `{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}}`)
	denied, _ := r.s3("GET", "/photos/1", nil)
	r.copy("REQUESTID", `<RequestId>(\w+)<`, string(denied))
	for _, line := range []string{"cairn user delete backup --key OLDKEY", "cairn user revoke OLDKEY --plan", "cairn user revoke OLDKEY --json --yes", "cairn auth explain REQUESTID"} {
		told(r.machine, strings.NewReplacer(r.fills...).Replace(line))
	}
}

// mediaSentences runs the commands for a store with SSDs and hard disks.
func mediaSentences(t *testing.T, told func(*machine, string)) {
	r := &reader{}
	r.begin(t)
	r.mixedMedia()
	defer r.end()
	for _, line := range []string{"cairn media hdd STANDARD=ssd", "cairn protect drives=2", "cairn media STANDARD=any",
		"cairn protect drives=1 --class STANDARD_IA --yes", "cairn protect drives=1 --class GLACIER --yes"} {
		told(r.machine, line)
		time.Sleep(time.Minute)
	}
}

// asideSentences frees a directory of the node that gets the command, and one of another node.
func asideSentences(t *testing.T, told func(*machine, string)) {
	const dir = "/mnt/disk1/state.corrupt"
	r := &reader{}
	r.begin(t)
	defer r.end()
	r.until("the metadata has all of its voters", func() bool {
		return !slices.ContainsFunc(r.status().Groups, func(g status.Group) bool { return g.Voters < 5 })
	})
	for node, argument := range map[string]string{"a1": dir, "b1": "b1:" + dir} {
		m := r.nodes[node]
		m.must(m.fs.MkdirAll(dir, 0o755))
		m.write(dir+"/rows", "old")
		r.until("status lists the directory", func() bool { return len(r.status().SetAside) == 1 })
		told(r.machine, "cairn aside delete "+argument)
		if _, err := m.fs.Stat(dir); err == nil {
			t.Errorf("%s still exists on %s, want it deleted", dir, node)
		}
		r.until("status no longer lists the directory", func() bool { return len(r.status().SetAside) == 0 })
	}
}

// siteSentences runs the commands that need a second store.
func siteSentences(t *testing.T, told func(*machine, string)) {
	s := &advisedStore{machine: addMachine(t, memnet.New(netsim.New(1)), "west", "", "listen: west:9000", "admin-listen: west:9001")}
	s.start()
	defer s.halt()
	s.fill()
	old := s.startImport()
	defer old.halt()
	told(s.machine, "cairn import status --json")
	told(s.machine, "cairn import compare")
	told(s.machine, "cairn import finish --merge-late")

	east, add := s.startEast()
	defer east.halt()
	s.do(add)
	told(s.machine, "cairn replication add photos east --plan")
	s.do("cairn replication add photos east")
	s.arrived()
	for _, line := range []string{
		"cairn site list --json", "cairn site test east --json", "cairn replication status --json", "cairn confirm --plan", "cairn confirm",
		"cairn replication deletes photos on", "cairn replication resync photos --deletes", "cairn replication deletes photos off",
		strings.Replace(add, "add east", "add cloud --kind s3 --bucket photos", 1), "cairn site remove cloud",
	} {
		told(s.machine, line)
	}

	keys, err := config.ReadCredentials(s.dir)
	s.must(err)
	s.must(os.WriteFile("west.secret", []byte(keys.SecretKey), 0o600))
	east.do("cairn site add west --endpoint http://west:9000 --no-tls --secret-key-file west.secret --access-key " + keys.AccessKey)
	east.do("cairn replication add photos west")
	for _, line := range []string{
		"cairn replication home photos --here", "cairn replication home --json", "cairn replication home photos --none",
		"cairn replication mirror east --enable-versioning", "cairn replication mirror --stop",
	} {
		told(s.machine, line)
	}
}
