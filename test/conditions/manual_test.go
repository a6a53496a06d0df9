package conditions

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/netsim"
	"cairn/test/bubble"
)

// blocks matches the commands in a page of the manual. Each one has the mark that precedes it, with which another test
// runs it.
var blocks = regexp.MustCompile("(?ms)^(?:<!-- ([a-z: ]+) -->\n)?[ ]*```sh\n(.*?)^[ ]*```")

// otherPages returns the pages whose commands run elsewhere.
func otherPages() map[string]string {
	const developers = "its commands are for developers: make and go test"
	return map[string]string{
		"access": "TestAccessAsTold runs the whole page", "replication": "TestReplicationAsTold runs the whole page", "benchmarks": developers, "durability": developers, "terraform": developers,
	}
}

// otherPrograms returns the programs whose commands are not run here.
func otherPrograms() map[string]string {
	const clients, shell = "TestAWSCLI and TestAccessAsTold run such commands", "it prepares files for a command of cairn, which is run here with files of its own"
	return map[string]string{
		"aws": clients, "rclone": clients, "export": clients, "docker": "test/compose runs the same file", "go": "it is for developers",
		"jq": "it reads JSON", "chmod": shell, "mkdir": shell,
	}
}

// installing returns the commands of README.md and docs/install.md without a mark, by their beginning. Each of them
// needs a reason, because beginners see these commands first.
func installing() map[string]string {
	const (
		archive    = "it unpacks the archive of a release, whose binary is that of the package: TestInstall runs it"
		container  = "it needs Docker: TestImageIsTheDockerfiles checks the image, and TestZones runs one"
		kubernetes = "it needs Kubernetes: TestManifests checks the manifests"
		source     = "TestFromSource builds a clone"
		developers = "it is for developers, and TestTour starts the server in the same way"
	)
	return map[string]string{
		"apt install ./cairn_VERSION_amd64.deb": "TestInstall installs the package", `eval "$(sudo cairn credentials)"`: "TestCredentials checks the output", "aws s3 ls": "TestTour runs it",
		"tar -xf cairn-VERSION-linux-amd64.tar.gz": archive, "cd cairn-VERSION-linux-amd64": archive, "./cairn server": archive, "install cairn /usr/local/bin/": archive, "cp -r share/man /usr/local/share/": archive,
		"docker load -i cairn-VERSION-image-amd64.tar": container, "docker run -d --name cairn": container, "docker exec cairn /cairn": container, "docker compose up --build": container,
		"kubectl create namespace cairn": kubernetes, "kubectl -n cairn": kubernetes,
		"git clone URL cairn": source, "cd cairn": source, "go install ./cmd/cairn": source,
		"go run ./cmd/cairn server": developers, "go run ./cmd/cairn dev": developers, "go test ./...": developers,
	}
}

// elsewhere returns the commands of cairn that are not run here, by their beginning.
func elsewhere() map[string]string {
	const forever, placeholder = "it runs until it is stopped: the service here is started with the same command", "it has a placeholder for what another command prints"
	return map[string]string{
		"cairn server": forever, "cairn dev": "it starts processes: TestDev runs it",
		"cairn cluster token --data-dir /srv/cairn": "it asks the server of the command before it",
		"cairn cluster leave b1 --lost":             "it needs a node that was lost together with other drives: TestTorture and TestLastCopiesAreGivenUpOnWord",
		"cairn cluster split 2":                     "it must ask the node that leads the range: TestSplit",
		"cairn user remove backup --key OLDKEY":     placeholder, "cairn auth explain 5C8A0D1B2E3F4A5B": placeholder, "cairn events tail photos --from AdLAr4...": placeholder,
		"cairn drive replace b1:/mnt/disk1 --force": "the command before it has replaced the drive: TestDisksNotMounted",
		"cairn verify --offline":                    "it needs a stopped single-node store: TestVerifyOfAStore",
		"cairn alarms silence drive-slow":           "it needs a drive that is slow for an hour: TestAlarms",
	}
}

// reader reads a page of the manual and runs its commands on a cluster like the one in the examples.
type reader struct {
	*machine
	nodes map[string]*machine
	last  string // output
}

// begin starts a new cluster.
func (r *reader) begin(t *testing.T) {
	r.end()
	network := netsim.NewNetwork(netsim.New(1))
	r.nodes = map[string]*machine{}
	for _, name := range []string{"a1", "b1", "c1"} {
		m := addNode(t, network, name)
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
	r.fill()
	time.Sleep(time.Minute) // until all drives are in use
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
		"cairn audit on": bucket("audit"),
		"cairn verify":   func(r *reader) { r.begin(r.T) }, // the drive that was replaced before is still being rebuilt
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
		"cairn alarms acknowledge node-away:b1": func(r *reader) {
			r.nodes["b1"].halt()
			r.condition("node-away:b1", true)
			time.Sleep(3 * time.Minute)
		},
		"cairn drive replace b1:/mnt/disk1 --plan": func(r *reader) {
			r.begin(r.T)
			b := r.nodes["b1"]
			b.halt()
			b.exchange("/mnt/disk1", nil, "")
			b.write("/mnt/disk1/notes.txt", "mine")
			b.start()
			r.condition("drive-failing:b1:/mnt/disk1", true)
			time.Sleep(time.Minute)
		},
		"cairn auth explain --as ann": func(r *reader) { r.do("cairn user add ann --bucket photos --read-only") },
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

// TestManual runs the commands of the manual as they are written, page by page, on a cluster with the names of its
// examples. A block with a mark is run by the test that has the mark (see TestDocumentedBlocks).
func TestManual(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{}
	for _, page := range append(pages, "../../README.md") {
		name := strings.TrimSuffix(filepath.Base(page), ".md")
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		var commands []string
		for _, m := range blocks.FindAllStringSubmatch(string(text), -1) {
			if m[1] == "" {
				commands = append(commands, commandsOf(m[2])...)
			}
		}
		if otherPages()[name] != "" || len(commands) == 0 {
			continue
		}
		var run []string
		for _, c := range commands {
			for strings.HasPrefix(c, "sudo ") || strings.Contains(strings.Fields(c)[0], "=") {
				_, c, _ = strings.Cut(c, " ")
			}
			program := strings.Fields(c)[0]
			key, why := of(elsewhere(), c)
			switch {
			case (name == "README" || name == "install") && program != "cairn":
				if key, why = of(installing(), c); why == "" {
					t.Errorf("%s.md: %s: give the block a mark and run it in a test, or enter the command in installing with the reason", name, c)
				}
				used[key] = true
			case why != "":
				used[key] = true
			case program == "cairn":
				run = append(run, c)
			case otherPrograms()[program] == "":
				t.Errorf("docs/%s.md: %s: run it in a test, or enter the program in otherPrograms with the reason", name, c)
			}
		}
		if len(run) > 0 {
			t.Run(name, func(t *testing.T) {
				t.Chdir(t.TempDir())
				bubble.Test(t, func(t *testing.T) { read(t, run) })
			})
		}
	}
	for _, key := range slices.Concat(slices.Collect(maps.Keys(elsewhere())), slices.Collect(maps.Keys(installing()))) {
		if !used[key] {
			t.Errorf("no page has %q: remove it from the table", key)
		}
	}
}

// read runs the commands of one page.
func read(t *testing.T, commands []string) {
	time.Sleep(time.Until(time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC))) // later than the dates in the examples
	r := &reader{}
	r.begin(t)
	defer r.end()
	prepared := map[string]bool{}
	for _, c := range commands {
		if key, prepare := of(before(), c); prepare != nil && !prepared[key] {
			prepared[key] = true
			prepare(r)
		}
		begin, forever := time.Now(), strings.Contains(c, "--follow") || strings.HasPrefix(c, "cairn events tail") && !strings.Contains(c, "--no-follow")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		if forever {
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		}
		out, failed := r.runFor(ctx, c)
		cancel()
		switch {
		case forever && time.Since(begin) < time.Minute:
			t.Errorf("%s ended after %s: %s\n%s", c, time.Since(begin), failed, out)
		case !forever && failed != "":
			t.Errorf("%s: %s\n%s", c, failed, out)
		}
		r.last = out
	}
}
