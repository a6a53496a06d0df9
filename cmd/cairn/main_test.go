package main

import (
	"bytes"
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// cairn carries out a command line with all that is behind it but a server.
func cairn(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	d := cli.Deps{Now: time.Now, VerifyOffline: verifyOffline}
	d.Serve = func(context.Context, config.Config, *slog.Logger) error { panic("no server was asked for") }
	return clitest.Run(t.Context(), d, args...)
}

// names are all files and folders in dir.
func names(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if path != dir {
			all = append(all, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// What is no store is not verified, and above all not made one.
func TestVerifyMakesNothing(t *testing.T) {
	nobody := ports.Reserve(t)
	keys := func(t *testing.T) {
		t.Setenv("CAIRN_ROOT_ACCESS_KEY", "KEY")
		t.Setenv("CAIRN_ROOT_SECRET_KEY", "a-long-secret")
	}
	for name, test := range map[string]struct {
		args []string // besides the data folder
		keys bool     // root keys are set, so that a server is asked first
		want string
	}{
		"offline":          {args: []string{"--offline", "--zones", "3"}, want: "no store here"},
		"no keys":          {want: "no store here"},
		"no server":        {keys: true, want: "no store here"},
		"node":             {args: []string{"--offline", "--node", "n1", "--zone", "a", "--cluster-init"}, want: "not the whole store"},
		"node, no keys":    {args: []string{"--node", "n1", "--zone", "a", "--cluster-init"}, want: "not the whole store"},
		"node that joins":  {args: []string{"--offline", "--node", "n1", "--zone", "a", "--join", "h:1", "--join-token", "x"}, want: "not the whole store"},
		"node, no server ": {args: []string{"--node", "n1", "--zone", "a"}, keys: true, want: "not the whole store"},
	} {
		t.Run(name, func(t *testing.T) {
			if test.keys {
				keys(t)
			}
			empty := t.TempDir()
			for _, dir := range []string{empty, filepath.Join(empty, "missing")} {
				args := append([]string{"verify", "--data-dir", dir, "--admin-listen", nobody}, test.args...)
				code, out, errOut := cairn(t, args...)
				if code != cli.ExitFailed || out != "" || !strings.Contains(errOut, test.want) {
					t.Errorf("%q: exit %d\n%s%s", args, code, out, errOut)
				}
				if left := names(t, empty); len(left) != 0 {
					t.Fatalf("%q made %v", args, left)
				}
			}
		})
	}
}

func TestOfflineVerifyNamesTheMetadataThatItSetsAside(t *testing.T) {
	tier.CI(t)
	cfg := config.Default()
	cfg.DataDir, cfg.Zones = t.TempDir(), 3
	c, err := core.Open(t.Context(), cfg, server.Env{})
	testkit.Must(t, err)
	drive := c.Controller.Drives()[2].Dir()
	wait.Until(t, time.Minute, "the store is healthy", func() bool { return c.Status(t.Context()).Redundancy.Whole })
	testkit.Must(t, c.Close())
	tables, _ := filepath.Glob(filepath.Join(drive, "state", "*.sst"))
	for _, name := range tables {
		testkit.Must(t, os.Remove(name))
	}
	_, out, errOut := cairn(t, "verify", "--offline", "--data-dir", cfg.DataDir, "--zones", "3")
	if want := filepath.Join(drive, "replaced-corrupt-"); !strings.Contains(out, want) {
		t.Errorf("want the report to name %s, got\n%s%s", want, out, errOut)
	}
}

// A store is verified with its own drives, not grown by others.
func TestVerifyOfAStore(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.DataDir = dir
	c, err := core.Open(t.Context(), cfg, server.Env{})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if code, out, errOut := cairn(t, "verify", "--offline", "--data-dir", dir); code != cli.ExitOK || !strings.Contains(out, "clean") {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	var out, errOut bytes.Buffer
	d := cli.Deps{Stdout: &out, Stderr: &errOut, Terminal: true, Now: time.Now, Serve: func(context.Context, config.Config, *slog.Logger) error { return nil }}
	if code := cli.Run(t.Context(), []string{"server", "--data-dir", dir}, d); code != cli.ExitOK || strings.Contains(out.String(), "First start") {
		t.Errorf("a start of a store: exit %d\n%s%s", code, &out, &errOut)
	}
	refused := func(when string) {
		t.Helper()
		before := names(t, dir)
		if code, out, errOut := cairn(t, "verify", "--offline", "--data-dir", dir, "--zones", "2"); code != cli.ExitFailed || !strings.Contains(errOut, "would create a new drive") {
			t.Errorf("%s: exit %d\n%s%s", when, code, out, errOut)
		}
		if after := names(t, dir); !slices.Equal(after, before) {
			t.Errorf("%s: before %v\nafter %v", when, before, after)
		}
	}
	refused("a zone too many")
	if err := os.MkdirAll(filepath.Join(dir, "zone-b", "drive-1"), 0o777); err != nil {
		t.Fatal(err)
	}
	refused("an empty folder")
}

// TestExitStatus: a service manager can tell wrong usage from a crash. Without its variable the status is that of
// earlier releases.
func TestExitStatus(t *testing.T) {
	for _, c := range []struct {
		code   int
		status string // the variable
		want   int
	}{{cli.ExitUsage, "78", 78}, {cli.ExitUsage, "", 2}, {cli.ExitUsage, "x", 2}, {cli.ExitUsage, "0", 2}, {cli.ExitUsage, "256", 2}, {cli.ExitFailed, "78", 1}, {cli.ExitOK, "78", 0}, {cli.ExitProblems, "78", 3}} {
		env := func(name string) (string, bool) { return c.status, name == "CAIRN_USAGE_STATUS" && c.status != "" }
		if got := exitStatus(c.code, env); got != c.want {
			t.Errorf("code %d, variable %q: status %d, want %d", c.code, c.status, got, c.want)
		}
	}
}
