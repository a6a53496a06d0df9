//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

// blocks matches the commands in a page of the manual. Each one has the mark that precedes it, with which another test
// runs it.
var blocks = regexp.MustCompile("(?ms)^(?:<!-- ([a-z: ]+) -->\n)?[ ]*```sh\n(.*?)^[ ]*```")

// otherPages returns the pages whose commands run elsewhere.
func otherPages() map[string]string {
	pages := map[string]string{
		"guides/access":        "TestDocsAccessCommandsWork runs the whole page",
		"guides/apply":         "TestApplyManualRunsAsWritten runs the whole page",
		"guides/kubernetes":    "TestDocsKubernetesCommandsWork runs the whole page",
		"guides/migration":     "TestDocsMigrationCommandsWork runs the whole page",
		"guides/offsite-trial": "TestOffsiteTrial runs its program",
		"guides/replication":   "TestDocsReplicationCommandsWork runs the whole page",
		"guides/standby":       "TestDocsReplicationCommandsWork runs the whole page",
		"guides/undo":          "TestDocsHistoryCommandsWork runs the whole page",
		"reference/benchmarks": "its commands are for developers: make and go test",
		"internals/testing":    "its commands are for developers: make and go test",
	}
	for _, name := range testkit.StartPages() {
		pages["start/"+name] = "TestDocsStartPagesWork runs the whole page"
	}
	return pages
}

// Reasons for commands that other tests run as written.
const (
	byClients = "TestDocsClientCommandsWork in test/e2e runs it"
	byServers = "TestDocsServerCommandsWork in test/release/dist runs it"
)

// otherPrograms returns the programs whose commands are not run here.
func otherPrograms() map[string]string {
	return map[string]string{
		"aws": byClients, "rclone": byClients, "export": byClients, "jq": byClients, "docker": "the tests with Docker build and start the same images", "go": "it is for developers",
	}
}

// installing returns the commands of README.md and docs/guides/other-installations.md without a mark, by their beginning.
// Each of them needs a reason, because beginners see these commands first.
func installing() map[string]string {
	const source = "TestFromSource runs it"
	return map[string]string{
		"docker compose up --build": "TestZones in test/release/compose runs it",
		"go install ./cmd/cairn":    source,
		"go run ./cmd/cairn server": byServers, "go run ./cmd/cairn dev": byServers, "go test ./...": "CI runs it",
	}
}

// elsewhere returns the commands of cairn that are not run here, by their beginning.
func elsewhere() map[string]string {
	return map[string]string{
		"cairn server": byServers, "cairn cluster init": byServers, "cairn dev": byServers,
		"cairn cluster token --data-dir /srv/cairn": byServers,
		"cairn restore store":                       "it needs an empty machine: TestDocsStartPagesWork runs the same commands",
	}
}

// reader reads a page of the manual and runs its commands on a cluster like the one in the examples.
type reader struct {
	sim *netsim.Sim
	*machine
	nodes map[string]*machine
	last  string // output
	// printed is the output that the excerpts of the page are compared with.
	printed string
	// fills are pairs of a placeholder in the page and the value that an earlier command has printed for it.
	fills []string
}

// begin starts a new cluster.
func (r *reader) begin(t *testing.T) {
	r.end()
	r.sim = netsim.New(1)
	network := memnet.New(r.sim)
	r.nodes = map[string]*machine{}
	for _, name := range []string{"a1", "b1", "c1"} {
		m := addNode(t, network, name)
		m.env = func(e *core.Env) { e.FS = newMounts(m.fs, 1<<40) }
		m.setting("drives-per-zone", "")
		m.setting("drives", "[{path: /mnt/disk1}, {path: /mnt/disk2}]")
		m.must(m.fs.MkdirAll("/mnt/disk1", 0o755))
		m.must(m.fs.MkdirAll("/mnt/disk2", 0o755))
		if r.nodes[name] = m; name == "a1" {
			r.machine = m
			m.setting("cluster-init", "true")
		} else {
			r.token(m)
		}
		m.start()
	}
	time.Sleep(time.Minute) // until all drives are in use
	r.spread()
	r.until("the cluster has its planned protection", func() bool { p := r.status().Protection; return p.Tolerance == p.Planned })
	r.fill()
}

// copy takes the value for a placeholder from a text, as a reader does.
func (r *reader) copy(placeholder, pattern, text string) {
	r.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		r.Fatalf("no value for %s in:\n%s", placeholder, text)
	}
	r.fills = append(r.fills, placeholder, m[1])
}

// alarm waits until an alarm is open.
func (r *reader) alarm(id string) {
	r.Helper()
	r.until("the alarm "+id+" is open", func() bool {
		var all status.Alarms
		out, _ := r.run("cairn alarms --json")
		return json.Unmarshal([]byte(out), &all) == nil &&
			slices.ContainsFunc(all.Alarms, func(a status.Alarm) bool { return a.ID == id && a.Ended == nil })
	})
}

// loseDrive begins with a cluster in which b1:/mnt/disk1 contains only other files.
func (r *reader) loseDrive() {
	r.begin(r.T)
	b := r.nodes["b1"]
	b.halt()
	b.exchange("/mnt/disk1", nil, "")
	b.write("/mnt/disk1/notes.txt", "mine")
	b.launch() // it is not ready while its voter is missing
	r.condition("drive-failing:b1:/mnt/disk1", true)
	time.Sleep(time.Minute)
	r.alarm("drive-failing:b1:/mnt/disk1")
}

// loseNode begins with a cluster in which b1 has the only copies of some objects, replaces b1 and begins to remove it.
func (r *reader) loseNode() {
	r.begin(r.T)
	(&advisedStore{machine: r.machine}).fillZones()
	r.nodes["b1"].halt()
	r.nodes["b2"] = addNode(r.T, r.network, "b2")
	r.token(r.nodes["b2"])
	r.nodes["b2"].start()
	r.until("b2 can take the place of b1", func() bool {
		return !strings.Contains(r.do("cairn cluster leave b1 --plan"), "add a replacement")
	})
	r.show("cairn cluster leave b1 --plan")
	r.do("cairn cluster leave b1")
	r.condition("leave-stuck:node b1", true)
}

// atLeader begins with a new cluster, at the node that leads group 2.
func (r *reader) atLeader() {
	r.begin(r.T)
	for _, g := range r.status().Groups {
		for _, replica := range g.Replicas {
			if g.ID == 2 && replica.ID == g.Leader {
				r.machine = r.nodes[replica.Node]
			}
		}
	}
}

// single begins with a single-node store.
func (r *reader) single() {
	r.end()
	r.machine = newMachine(r.T, "zones: 3")
	r.nodes = map[string]*machine{"": r.machine}
	r.start()
	r.fill()
}

// twoDisks begins with a single node whose drives are in one zone.
func (r *reader) twoDisks() {
	r.end()
	r.machine = newMachine(r.T, "drives: [{path: /mnt/disk1}, {path: /mnt/disk2}]")
	r.must(r.fs.MkdirAll("/mnt/disk1", 0o755))
	r.must(r.fs.MkdirAll("/mnt/disk2", 0o755))
	r.nodes = map[string]*machine{"": r.machine}
	r.start()
	r.fill()
}

// mixedMedia begins with a single node that has three SSDs and nine hard disks.
func (r *reader) mixedMedia() {
	r.end()
	r.machine = newMachine(r.T)
	var drives []string
	for name := range strings.FieldsSeq("ssd1 ssd2 ssd3 hdd1 hdd2 hdd3 hdd4 hdd5 hdd6 hdd7 hdd8 hdd9") {
		r.must(r.fs.MkdirAll("/mnt/"+name, 0o755))
		drives = append(drives, "{path: /mnt/"+name+", label: "+name[:3]+"}")
	}
	r.setting("drives", "["+strings.Join(drives, ", ")+"]")
	r.nodes = map[string]*machine{"": r.machine}
	r.start()
	r.fill()
	time.Sleep(time.Minute) // until all drives have reported their space
}

func (r *reader) end() {
	for _, m := range r.nodes {
		m.halt()
	}
}

// before returns functions that prepare what a page describes in words before a command, by the beginning of the
// command.
func before() map[string]func(*reader) {
	file := func(r *reader, name, text string) { r.must(os.WriteFile(name, []byte(text), 0o600)) }
	bucket := func(name string) func(*reader) {
		return func(r *reader) {
			_, err := r.s3("PUT", "/"+name, nil)
			r.must(err)
		}
	}
	return map[string]func(*reader){
		"cairn audit start":   bucket("audit"),
		"cairn audit find":    (*reader).auditedRequests,
		"cairn events status": (*reader).showFailingEvent,
		"cairn trace":         (*reader).tracedRequests,
		"cairn inventory":     bucket("logs"),
		"cairn encrypt start": (*reader).unencrypted,
		"cairn encrypt status": func(r *reader) {
			r.until("the objects are rewritten", func() bool { return strings.Contains(r.do("cairn encrypt status"), "clear text") })
		},
		"cairn plan --media":   func(r *reader) { bucket("logs")(r); r.showSavings() }, // the page's first command
		"cairn media":          (*reader).mixedMedia,
		"cairn drive set-zone": (*reader).twoDisks,
		"cairn drive retire":   func(r *reader) { r.begin(r.T) },
		"cairn verify":         (*reader).single,
		"cairn mapping add finance --provider https:": (*reader).staffRole,
		"cairn mapping remove":                        func(r *reader) { r.copy("MAPPING", `\b(MAP\w{9})\b`, r.do("cairn mapping list --json")) },
		"cairn context add": func(r *reader) {
			keys := r.do("cairn credentials")
			r.copy("MYKEY", `access key  (\S+)`, keys)
			_, secret, _ := strings.Cut(keys, "secret key  ")
			file(r, "secret.txt", strings.Fields(secret)[0])
		},
		"cairn keys import": func(r *reader) {
			_, code, _ := strings.Cut(r.last, "passphrase  ")
			file(r, "passphrase.txt", strings.Fields(code)[0])
		},
		"cairn keys service add": func(r *reader) {
			file(r, "vault.token", "a-token")
			for _, m := range r.nodes {
				m.keys.change(func() { m.keys.token = "a-token" })
			}
		},
		"cairn keys disable alias/photos": func(r *reader) { r.do("cairn keys create --alias photos") },
		"cairn events target add hooks":   func(r *reader) { file(r, "hooks.key", "a-long-secret") },
		"cairn events target add ops mail --set server=smtp.example.com:587 --set from=cairn@example.com --set to=ops@example.com,ann": func(r *reader) { file(r, "mail.password", "a-long-secret") },
		"cairn events target add ops mail --set server=smtp.office365.com": func(r *reader) {
			file(r, "client.secret", "a-long-secret")
			r.do("cairn events target remove ops")
		},
		"cairn drive replace b1:/mnt/disk1 --plan":  (*reader).loseDrive,
		"cairn drive replace b1:/mnt/disk1 --force": (*reader).loseDrive, // the three commands are alternatives
		"cairn cluster leave b1 --lost":             (*reader).loseNode,
		"cairn cluster split 2":                     (*reader).atLeader,
		"cairn verify --offline":                    func(r *reader) { r.halt() },
		"cairn verify --json":                       func(r *reader) { r.start() },
		"cairn events tail inbox":                   bucket("inbox"),
		"cairn events tail inbox --from AdLAr4...": func(r *reader) {
			r.send("PUT", "/inbox?notification", "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>")
			r.send("PUT", "/inbox/cat.jpg", "")
			r.copy("AdLAr4...", `"position":"([^"]+)"`, r.do("cairn events tail inbox --from begin --no-follow"))
		},
		"cairn lifecycle simulate logs --at": func(r *reader) {
			bucket("logs")(r)
			_, err := r.s3("PUT", "/logs?lifecycle", []byte(`<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>`))
			r.must(err)
		},
		"cairn lifecycle simulate logs --rules": func(r *reader) {
			file(r, "new.json", `{"Rules": [{"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 60}}]}`)
		},
	}
}

// commandsOf splits a block into commands as a shell does, without comments.
func commandsOf(block string) (all []string) {
	var command strings.Builder
	quote := rune(0)
	end := func() {
		if text := strings.TrimSpace(command.String()); text != "" {
			all = append(all, text)
		}
		command.Reset()
	}
	comment, before := false, ' '
	for _, r := range strings.ReplaceAll(block, "\\\n", " ") + "\n" {
		switch {
		case comment && r != '\n':
			continue
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote = r
		case quote == 0 && r == '#' && before == ' ':
			comment = true
			continue
		case quote == 0 && (r == '\n' || r == '|' || r == ';' || r == '&'):
			end()
			comment, before = false, ' '
			continue
		}
		command.WriteRune(r)
		before = r
	}
	return all
}

// of returns the value whose key a command begins with: the longest one.
func of[V any](table map[string]V, command string) (key string, value V) {
	for k, v := range table {
		if strings.HasPrefix(command+" ", k+" ") || strings.HasPrefix(command, k) && len(k) > 24 {
			if len(k) > len(key) {
				key, value = k, v
			}
		}
	}
	return key, value
}

// TestManualCommandBlocksWork runs the commands of the manual as they are written, page by page, on a cluster with the
// names of its examples. A block with a mark is run by the test that has the mark (see TestDocumentedBlocks).
func TestManualCommandBlocksWork(t *testing.T) {
	tier.Integration(t)
	clients, err := os.ReadFile("../e2e/docsclients_test.go")
	if err != nil {
		t.Fatal(err)
	}
	used, warnings := map[string]bool{}, goldenWarnings(t)
	for _, page := range testkit.ManualPages(t) {
		name := strings.TrimSuffix(strings.TrimPrefix(page, "docs/"), ".md")
		if page == "docs/README.md" {
			name = "index"
		}
		var commands []string
		for _, m := range blocks.FindAllStringSubmatch(testkit.ReadPage(t, page), -1) {
			if m[1] == "" {
				commands = append(commands, commandsOf(m[2])...)
			}
		}
		if otherPages()[name] != "" {
			commands = nil
		}
		var run []string
		for _, c := range commands {
			for strings.HasPrefix(c, "sudo ") || strings.Contains(strings.Fields(c)[0], "=") {
				_, c, _ = strings.Cut(c, " ")
			}
			program := strings.Fields(c)[0]
			key, why := of(elsewhere(), c)
			switch {
			case slices.Contains([]string{"README", "guides/other-installations"}, name) && program != "cairn":
				if key, why = of(installing(), c); why == "" {
					t.Errorf("%s.md: %s: give the block a mark and run it in a test, or enter the command in installing with the reason", name, c)
				}
				used[key] = true
			case why != "":
				used[key] = true
			case program == "cairn":
				run = append(run, c)
			case otherPrograms()[program] == byClients && !strings.Contains(string(clients), "\t\""+name+`":`):
				t.Errorf("docs/%s.md: %s: add the page to clientPages in test/e2e", name, c)
			case otherPrograms()[program] == "":
				t.Errorf("docs/%s.md: %s: run it in a test, or enter the program in otherPrograms with the reason", name, c)
			}
		}
		t.Run(name, func(t *testing.T) {
			compare, printed := testkit.Excerpts(t), ""
			if len(run)+len(inSentences()[name]) > 0 {
				t.Chdir(t.TempDir())
				bubble.Test(t, func(t *testing.T) { printed = runPageCommands(t, name, run) })
			}
			compare(printed, warnings)
		})
	}
	for _, key := range slices.Concat(slices.Collect(maps.Keys(elsewhere())), slices.Collect(maps.Keys(installing()))) {
		if !used[key] {
			t.Errorf("no page has %q: remove it from the table", key)
		}
	}
}

// goldenWarnings returns the text of all golden files of warnings.
func goldenWarnings(t *testing.T) (all string) {
	files, err := filepath.Glob("testdata/warnings/*.txt")
	testkit.Must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		all += string(text)
	}
	return all
}

// runPageCommands runs the commands of one page, and returns their output.
func runPageCommands(t *testing.T, page string, commands []string) string {
	time.Sleep(time.Until(time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC))) // later than the dates in the examples
	r := &reader{}
	r.begin(t)
	defer r.end()
	for _, c := range inSentences()[page] {
		r.show(c)
	}
	prepared := map[string]bool{}
	for _, c := range commands {
		if key, prepare := of(before(), c); prepare != nil && !prepared[key] {
			prepared[key] = true
			prepare(r)
		}
		begin, forever := time.Now(), strings.Contains(c, "--follow") || strings.HasPrefix(c, "cairn trace") || strings.HasPrefix(c, "cairn events tail") && !strings.Contains(c, "--no-follow")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		if forever {
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		}
		out, stderr, failed := r.runFor(ctx, strings.NewReplacer(r.fills...).Replace(c))
		cancel()
		switch {
		case forever && time.Since(begin) < time.Minute:
			t.Errorf("%s ended after %s: %s\n%s", c, time.Since(begin), failed, out)
		case !forever && failed != "":
			t.Errorf("%s: want success, got %s\n%s", c, failed, out)
		}
		r.last = out
		r.printed += out + stderr + "\n" // a question has no line end
	}
	return r.printed
}
