package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"cairn/test/testkit/tier"
)

// TestOwnSettings: the configuration file of a server gives a value only to those flags of other commands that are its
// settings. A flag that merely has the name of one, such as "cluster leave --zone", is what the command line says.
func TestOwnSettings(t *testing.T) {
	tier.CI(t)
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	settings := map[string]string{}
	var lines []string
	// Only text: a flag of any other kind with the name of a setting would fail to read it, which is an error of this
	// test, too.
	for key, value := range map[string]string{
		"data-dir": "/srv/cairn", "listen": "10.9.9.9:9000", "admin-listen": "10.9.9.9:9001", "console-listen": "off", "zones": "7", "drives-per-zone": "7", "node": "filenode", "zone": "filezone",
		"cluster-init": "true", "join": "10.9.9.9:9002", "join-token": "filetoken", "cluster-listen": "10.9.9.9:9002", "cluster-advertise": "10.9.9.9:9002", "cluster-plaintext": "true", "simulate-network": "/srv/net",
		"region": "file-region", "domain": "file.example.com", "tls-cert": "/srv/cert", "tls-key": "/srv/key", "seal-key-file": "/srv/seal", "encrypt-metadata": "true", "max-requests": "77", "log-level": "debug",
	} {
		settings[value] = key
		key = strings.Replace(key, "domain", "domains", 1)
		lines = append(lines, key+": "+value)
	}
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	variables := map[string]string{}
	for _, f := range flagsOf(t, "server") {
		variables[f.Name] = strings.Join(f.Envs, ",")
	}
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	own, same := 0, 0
	for _, leaf := range parser.Model.Leaves(false) {
		if !slices.ContainsFunc(leaf.Flags, func(f *kong.Flag) bool { return f.Name == "config" }) {
			continue
		}
		args := append(strings.Fields(leaf.FullPath())[1:], "--config", file)
		parser, err := newParser(t.Context(), Deps{}, grammar(args))
		if err != nil {
			t.Fatal(err)
		}
		ctx, err := parser.Parse(args)
		if failed, ok := errors.AsType[*kong.ParseError](err); ok { // arguments are missing, which is found after the file was read
			ctx = failed.Context
		}
		if ctx == nil || ctx.Selected() == nil {
			t.Fatalf("%q: %v", args, err)
		}
		for _, f := range ctx.Selected().Flags {
			variable, named := variables[f.Name]
			if !named || f.Name == "config" {
				continue
			}
			isSetting := strings.Join(f.Envs, ",") == variable
			got := strings.Trim(strings.TrimPrefix(fmt.Sprint(ctx.FlagValue(f)), "http://"), "[]")
			from := settings[got]
			switch {
			case !isSetting:
				if same++; from != "" {
					t.Errorf("%s --%s is a flag of the command's own, but the file's %s: %s is its value", leaf.FullPath(), f.Name, from, got)
				}
			case from == f.Name:
				own++
			}
		}
	}
	if own < 100 || same < 2 {
		t.Errorf("%d flags had the file's value, and %d merely have the name of a setting: this test does not see what it should", own, same)
	}
	if code, _, errOut := run(t, Deps{}, "cluster", "leave", "--config", file); code != ExitUsage || !strings.Contains(errOut, "specify the node") {
		t.Errorf("cluster leave without a name: exit %d %s", code, errOut)
	}
}

func flagsOf(t *testing.T, command string) []*kong.Flag {
	t.Helper()
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range parser.Model.Leaves(false) {
		if leaf.FullPath() == "cairn "+command {
			return leaf.Flags
		}
	}
	t.Fatalf("no command %s", command)
	return nil
}
