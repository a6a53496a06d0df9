//go:build e2e

package e2e

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// surfaceFile is all that scripts, dashboards and configurations of the released binary may rely on, a line for each.
// CAIRN_E2E_SURFACE=write has the test write it anew from the released binary, but for the routes, which no command
// lists.
const surfaceFile = "testdata/released.txt"

var (
	helpCommand = regexp.MustCompile(`^  ([a-z]+(?: [a-z]+)*)(?: [<\[].*?)?(?:   +.*)?$`)
	helpFlag    = regexp.MustCompile(`^ +(?:(-[a-z]), )?(--[a-z-]+)(?:=\S+)?(?:  .*)?$`)
	variable    = regexp.MustCompile(`\$(CAIRN_[A-Z_]+)`)
	metric      = regexp.MustCompile(`^([a-z_]+)(?:\{(.*)\})? `)
	pageCommand = regexp.MustCompile(`(?m)^\.SH SYNOPSIS\n\.B (.*)$`)
	pageFlag    = regexp.MustCompile(`(?m)^\.B (?:(-[a-z]), )?(--[a-z-]+)(?:=.*)?$`)
	pageEnv     = regexp.MustCompile(`CAIRN_[A-Z_]+`)
	label       = regexp.MustCompile(`([a-z_]+)="(?:[^"\\]|\\.)*"`)
)

// surface is what can be relied on.
type surface map[string]bool

// commands takes in a command's flags and variables, and those below it.
func (s surface) commands(t *testing.T, bin string, command ...string) {
	t.Helper()
	out, err := exec.Command(bin, append(slices.Clone(command), "--help")...).Output()
	if err != nil {
		t.Fatalf("%v --help: %v", command, err)
	}
	name := strings.TrimSpace("cairn " + strings.Join(command, " "))
	s["command "+name] = true
	text, list, listed := string(out), "", false
	if text, list, listed = strings.Cut(text, "\nCommands:\n"); listed {
		for line := range strings.Lines(list) {
			m := helpCommand.FindStringSubmatch(strings.TrimRight(line, "\n"))
			if m == nil {
				continue
			}
			if below := strings.Fields(m[1]); len(below) == len(command)+1 && slices.Equal(below[:len(command)], command) {
				s.commands(t, bin, below...)
			}
		}
	}
	_, flags, _ := strings.Cut(text, "\nFlags:\n")
	for line := range strings.Lines(flags) {
		if m := helpFlag.FindStringSubmatch(strings.TrimRight(line, "\n")); m != nil {
			s["flag "+name+" "+m[2]] = true
			if m[1] != "" {
				s["flag "+name+" "+m[1]] = true
			}
		}
	}
	for _, m := range variable.FindAllStringSubmatch(flags, -1) {
		s["variable "+name+" "+m[1]] = true
	}
}

// pages takes in the flags and variables that the manual pages list. Help leaves out those that a command shares with
// the server.
func (s surface) pages(t *testing.T, bin string) {
	t.Helper()
	dir := t.TempDir()
	if exec.Command(bin, "manual", dir).Run() != nil {
		return // the released binary has no such command, and its help lists everything
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.1"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), `\-`, "-")
		name := pageCommand.FindStringSubmatch(text)
		if name == nil {
			t.Fatalf("%s names no command", file)
		}
		for _, m := range pageFlag.FindAllStringSubmatch(text, -1) {
			s["flag "+name[1]+" "+m[2]] = true
			if m[1] != "" {
				s["flag "+name[1]+" "+m[1]] = true
			}
		}
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "Variable: ") {
				for _, v := range pageEnv.FindAllString(line, -1) {
					s["variable "+name[1]+" "+v] = true
				}
			}
		}
	}
}

// keys takes in the keys of the configuration file: who uses a wrong one is told them.
func (s surface) keys(t *testing.T, bin string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "wrong.yaml")
	if err := os.WriteFile(file, []byte("nonsense: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, _ := exec.Command(bin, "health", "--config", file).CombinedOutput()
	_, list, ok := strings.Cut(string(out), "the keys are ")
	if !ok {
		t.Fatalf("a wrong key: %s", out)
	}
	list, _, _ = strings.Cut(list, "\n") // a line on where there is more help follows
	for _, key := range strings.Split(list, ", ") {
		s["key "+key] = true
	}
}

// metrics takes in names and labels.
func (s surface) metrics(t *testing.T, p *process) {
	t.Helper()
	_, text := p.ask(http.MethodGet, "/metrics")
	for line := range strings.Lines(text) {
		m := metric.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		s["metric "+m[1]] = true
		for _, l := range label.FindAllStringSubmatch(m[2], -1) {
			s["metric "+m[1]+" "+l[1]] = true
		}
	}
}

// fields takes in the names of an answer in JSON.
func (s surface) fields(where string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for k, below := range v {
			if where == "field /v1/status retrieved" { // by storage class
				continue
			}
			s[where+" "+k] = true
			s.fields(where+" "+k, below)
		}
	case []any:
		for _, below := range v {
			s.fields(where, below)
		}
	}
}

// ask sends a request to the admin address, with the root keys if there are any, and answers the status code and the
// body.
func (p *process) ask(method, path string) (status int, body string) {
	p.t.Helper()
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.admin+path, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	if p.secret != "" {
		req.SetBasicAuth(p.access, p.secret)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// surfaceOf looks at a running server with something in it.
func surfaceOf(t *testing.T, p *process) surface {
	t.Helper()
	bin, err := p.bin()
	if err != nil {
		t.Fatal(err)
	}
	s := surface{}
	s.commands(t, bin)
	s.pages(t, bin)
	s.keys(t, bin)
	s.metrics(t, p)
	for _, path := range []string{"/v1/status", "/v1/lifecycle", "/v1/usage", "/v1/events/targets", "/v1/events/status"} {
		_, text := p.ask(http.MethodGet, path)
		for dec := json.NewDecoder(strings.NewReader(text)); dec.More(); {
			var v any
			if err := dec.Decode(&v); err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			s.fields("field "+path, v)
		}
	}
	_, text := p.ask(http.MethodPost, "/v1/verify")
	for dec := json.NewDecoder(strings.NewReader(text)); dec.More(); {
		var v any
		if err := dec.Decode(&v); err != nil {
			t.Fatalf("verify: %v", err)
		}
		s.fields("field /v1/verify", v)
	}
	return s
}

// TestReleasedSurface: commands, flags, variables, configuration keys, admin routes, JSON fields and metrics of the
// released binary are all still there. New ones are fine.
func TestReleasedSurface(t *testing.T) {
	bin := build
	write := os.Getenv("CAIRN_E2E_SURFACE") == "write"
	if write {
		bin = released
	}
	addr := freePorts(t, 1)[0]
	p := prepare(t, "--node", "n1", "--zone", "a", "--cluster-init", "--cluster-listen", addr, "--drives-per-zone", "3", "--restore-time-max", "1ms").runs(bin)
	p.start()
	fillStore(t, p)
	text, err := os.ReadFile(surfaceFile)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			want[line] = true
		}
	}
	if write {
		writeSurface(t, p, want)
		return
	}
	keyless := *p
	keyless.secret = ""
	for line := range want {
		route, ok := strings.CutPrefix(line, "route ")
		if !ok {
			continue
		}
		delete(want, line)
		method, path, _ := strings.Cut(route, " ")
		// Without the root keys nothing happens, but who knows the route refuses it in another way.
		if status, _ := keyless.ask(method, path); status == http.StatusNotFound || status == http.StatusMethodNotAllowed {
			t.Errorf("%s is gone: %d", line, status)
		}
	}
	// Some fields are there only now and then.
	for end := time.Now().Add(20 * time.Second); len(want) > 0; time.Sleep(time.Second) {
		for line := range surfaceOf(t, p) {
			delete(want, line)
		}
		if time.Now().After(end) {
			break
		}
	}
	for _, line := range slices.Sorted(maps.Keys(want)) {
		t.Errorf("the released binary has it, this one does not: %s", line)
	}
}

// writeSurface writes down what is there at each of some looks, and keeps the routes.
func writeSurface(t *testing.T, p *process, old map[string]bool) {
	t.Helper()
	all := surfaceOf(t, p)
	for range 5 {
		time.Sleep(time.Second)
		again := surfaceOf(t, p)
		maps.DeleteFunc(all, func(line string, _ bool) bool { return !again[line] })
	}
	for line := range old {
		if strings.HasPrefix(line, "route ") {
			all[line] = true
		}
	}
	text := "# What the released binary offers: see surface_test.go.\n" + strings.Join(slices.Sorted(maps.Keys(all)), "\n") + "\n"
	if err := os.WriteFile(surfaceFile, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
