package cli

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func wholeGrammar(t *testing.T) *kong.Kong {
	t.Helper()
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	testkit.Must(t, err)
	return parser
}

// preferred returns the word to use instead of name, from a table of words and those that they replace.
func preferred(table map[string]string, name string) string {
	for word, replaced := range table {
		if slices.Contains(strings.Fields(replaced), name) {
			return word
		}
	}
	return ""
}

func TestEachMeaningHasOneVerb(t *testing.T) {
	verbs := map[string]string{
		"create": "new make mb", "delete": "rm del rb destroy drop free", "list": "ls", "show": "info describe inspect stat view",
		"start": "on begin", "stop": "off end", "cancel": "abort keep stay undo", "set": "edit update configure",
	}
	// These connect the store to something that exists without it.
	links := []string{"context", "site", "replication", "mapping", "ldap", "keys service", "events target"}
	parser := wholeGrammar(t)
	for _, n := range visible(parser.Model.Node)[1:] {
		if want := preferred(verbs, n.Name); want != "" {
			t.Errorf("%s: want the verb %s", n.FullPath(), want)
		}
		wrong := []string{"add", "remove"}
		if slices.Contains(links, n.Parent.Path()) {
			wrong = []string{"create", "delete"}
		}
		if slices.Contains(wrong, n.Name) {
			t.Errorf("%s: want add and remove for links to something outside the store, otherwise create and delete", n.FullPath())
		}
		for _, word := range spellings(n) {
			line := append(strings.Fields(n.Parent.Path()), word)
			if got := strings.Join(respell(parser, line), " "); got != n.Path() {
				t.Errorf("%q means %q, want %q", line, got, n.Path())
			}
		}
	}
}

func TestEachMeaningHasOneFlag(t *testing.T) {
	names := map[string]string{
		"output": "out output-file dest", "plan": "dry-run preview", "cancel": "stay abort undo", "yes": "confirm no-confirm",
		"json": "format", "follow": "watch", "timeout": "deadline max-wait",
	}
	types := map[string]any{
		"wait": true, "json": true, "plan": true, "force": true, "cancel": true, "follow": true, "all": true, "timeout": time.Second, "limit": 0,
	}
	shorts := map[rune]string{}
	for _, n := range wholeGrammar(t).Model.Leaves(true) {
		for _, f := range n.Flags {
			want := preferred(names, f.Name)
			if f.Name == "to" && slices.Contains([]string{"FILE", "DIR", "FOLDER"}, f.PlaceHolder) {
				want = "output"
			}
			if want != "" {
				t.Errorf("%s --%s: want --%s", n.FullPath(), f.Name, want)
			}
			if example, ok := types[f.Name]; ok && f.Target.Type() != reflect.TypeOf(example) {
				t.Errorf("%s --%s: want a %T, as in other commands", n.FullPath(), f.Name, example)
			}
			if other := shorts[f.Short]; f.Short != 0 && other != "" && other != f.Name {
				t.Errorf("%s: -%c means --%s, but --%s elsewhere", n.FullPath(), f.Short, f.Name, other)
			}
			shorts[f.Short] = f.Name
		}
	}
}

func TestEveryCommandHasJSONAndContexts(t *testing.T) {
	ownFormat := []string{"server", "dev", "help", "completion"} // logs, text and scripts
	onlyLocal := []string{
		"server", "cluster init", "recover", "restore store", "restore metadata", "restore keys", "salvage list", "salvage get",
	}
	for _, n := range wholeGrammar(t).Model.Leaves(true) {
		if hasFlag(n, "json") == slices.Contains(ownFormat, n.Path()) {
			t.Errorf("%s: want --json: print it, or embed messageFlag", n.FullPath())
		}
		_, prints := n.Target.Addr().Interface().(interface{ wantsMessage() bool })
		if !prints && slices.ContainsFunc(n.Flags, func(f *kong.Flag) bool { return f.Tag.Has("message") }) {
			t.Errorf("%s: messageFlag has no effect inside a named field: embed it in the command", n.FullPath())
		}
		if hasFlag(n, "config") && hasFlag(n, "context") == slices.Contains(onlyLocal, n.Path()) {
			t.Errorf("%s: want --context: use adminFlags", n.FullPath())
		}
	}
}

func TestSynonymsReachTheirCommands(t *testing.T) {
	dir, addr := runningAs(t, &all{})
	t.Setenv("CAIRN_DATA_DIR", dir)
	t.Setenv("CAIRN_ADMIN_LISTEN", addr)
	s := newSession(t)
	for synonym, name := range map[string]string{
		"user add add --bucket ls --read-only": "user create add --bucket ls --read-only", "user remove rm -y": "user delete rm -y",
		"users ls": "user list", "help user add": "user create --help",
	} {
		s.want(ExitOK, synonym, s.want(ExitOK, name, ""))
	}
	s.want(ExitUsage, "user remove rm", "deletes user rm ")
}

// A script with a former name must stop, and not do something else.
func TestRemovedNamesAreUsageErrors(t *testing.T) {
	tier.CI(t)
	dir, addr := runningAs(t, &all{})
	t.Setenv("CAIRN_DATA_DIR", dir)
	t.Setenv("CAIRN_ADMIN_LISTEN", addr)
	t.Setenv("CAIRN_YES", "true")
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("legacy-auth: off\n"), 0o600))
	s := newSession(t)
	for _, line := range []string{
		"cluster leave b1 --stay", "drive retire /d --stay", "cluster remove b1", "drive remove /d", "audit on --file", "audit off",
		"keys keep k", "aside free /d", "alarms notify", "replication confirm", "cluster finalize --wait 1s", "cluster token --out t",
		"backup metadata --to b", "encrypt start --bucket b", "audit find --since +2h", "status --legacy-auth=send",
		"auth explain --as ann s3:GetObject b/k --context aws:SourceIp=10.0.0.1", "server --legacy-auth=off", "server --config " + file,
	} {
		s.want(ExitUsage, line, "")
		s.wantDialed()
	}
}

func TestMessageReportsResultsAndFailures(t *testing.T) {
	dir, addr := runningAs(t, &all{})
	s := newSession(t)
	s.want(ExitOK, "cluster split 2 --json -d "+dir+" --admin "+addr, `"group": 3`)
	var m message
	testkit.Must(t, json.Unmarshal([]byte(s.want(ExitFailed, "cluster pause --json -d "+dir, "")), &m))
	if m.OK || !strings.Contains(m.Error, "cannot reach") {
		t.Errorf("got %+v, want a failure with its reason", m)
	}
}

func TestStatusHasAnExitCodeOnlyWithCheck(t *testing.T) {
	with := func(severity string) status.Status {
		return status.Status{Ready: true, Conditions: []status.Condition{{Severity: severity, Title: "a title"}}}
	}
	for _, c := range []struct {
		status status.Status
		want   int
	}{
		{status.Status{Ready: true}, ExitOK}, {with(status.Notice), ExitOK}, {with(status.Warning), ExitProblems}, {with(status.Critical), ExitCritical},
		{status.Status{}, ExitCritical}, {status.Status{Ready: true, Unsure: "no contact"}, ExitProblems},
		{status.Status{Ready: true, Nodes: []status.Node{{State: "active", Silent: true}}}, ExitProblems},
		{status.Status{Ready: true, Warnings: []string{"from a release without conditions"}}, ExitProblems},
	} {
		dir, addr := runningAs(t, &fixedStatus{status: c.status})
		s, line := newSession(t), "status -d "+dir+" --admin "+addr
		s.want(ExitOK, line, "")
		s.want(c.want, line+" --check", "")
		s.want(c.want, line+" --check --json", `"ready"`)
	}
}

func TestHabitsNameTheirEquivalent(t *testing.T) {
	tier.CI(t)
	t.Chdir(t.TempDir())
	s := newSession(t)
	for line, want := range map[string]string{
		"server /mnt/disk{1...4}":              "--drive=path=/mnt/disk{1..4}",
		"server --drive path=/mnt/disk{1...4}": "--drive=path=/mnt/disk{1..4}",
		"server /a /b":                         "--drive=path=/a --drive=path=/b",
		"server --address :9000 /data":         "use --listen\nunexpected argument /data, did you mean --data-dir /data?",
		"server /data --console-address=:9001": "--console-listen",
		"server http://node{1...4}/data":       "docs/start/cluster.md",
		"apply -f store.yaml":                  "cairn apply FILE",
		"apply store.yaml --dry-run=server":    "use --plan",
		"export -o store.yaml":                 "with > FILE",
		"mb photos":                            "cairn bucket create",
		"context use prod":                     "export CAIRN_CONTEXT",
	} {
		s.want(ExitUsage, line, want)
	}
	t.Setenv("MINIO_ROOT_USER", "minioadmin")
	s.deps.Serve = func(context.Context, config.Config, *slog.Logger) error { return nil }
	s.want(ExitOK, "server", "set CAIRN_ROOT_ACCESS_KEY")
}
