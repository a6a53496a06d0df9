package cli_test

import (
	"context"
	"io"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// serveUntilLogged runs a server on free ports until the test ends, and waits for a text in its log. Later commands
// use this server.
func serveUntilLogged(t *testing.T, text string, args ...string) {
	t.Helper()
	var log testkit.LogBuffer
	deps := cli.Deps{Stdout: io.Discard, Stderr: &log, Now: time.Now, Serve: func(ctx context.Context, cfg config.Config, logger *slog.Logger) error {
		return servertest.Serve(ctx, cfg, server.Env{Logger: logger})
	}}
	ended := make(chan int)
	go func() {
		ended <- cli.Run(t.Context(), append(args, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--console-listen", "off"), deps)
	}()
	t.Cleanup(func() { <-ended })
	if !wait.Met(time.Minute, func() bool {
		return strings.Contains(log.String(), "msg=serving") && strings.Contains(log.String(), text)
	}) {
		t.Fatalf("the log lacks %q:\n%s", text, log.String())
	}
	t.Setenv("CAIRN_ADMIN_LISTEN", regexp.MustCompile(`admin=http://(\S+)`).FindStringSubmatch(log.String())[1])
}

func wantExit(t *testing.T, want int, args ...string) string {
	t.Helper()
	code, stdout, stderr := clitest.Run(t.Context(), cli.Deps{Now: time.Now}, args...)
	if t.Logf("%q\n%.3000s%s", args, stdout, stderr); code != want {
		t.Fatalf("the exit code is %d, want %d", code, want)
	}
	return stdout
}

func TestApplyManualRunsAsWritten(t *testing.T) {
	tier.CI(t)
	page, err := os.ReadFile(testkit.RepoPath("docs", "guides", "apply.md"))
	testkit.Must(t, err)
	compare := testkit.Excerpts(t)
	t.Chdir(t.TempDir())
	serveUntilLogged(t, "msg=serving", "server")
	var outputs []string // of each block of commands
	for _, block := range regexp.MustCompile("(?s)```(\\w*)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		switch block[1] {
		case "yaml":
			testkit.Must(t, os.WriteFile("store.yaml", []byte(block[2]), 0o600))
			continue
		case "text":
			continue
		}
		var printed string
		for line := range strings.Lines(block[2]) {
			line, comment, _ := strings.Cut(line, "#")
			line, output, redirected := strings.Cut(line, ">")
			switch args := strings.Fields(line); {
			case args[0] == "export":
				name, value, _ := strings.Cut(args[1], "=")
				t.Setenv(name, value)
			case args[1] == "server":
				t.Setenv("CAIRN_DATA_DIR", "empty")
				serveUntilLogged(t, "file applied", args[1:]...)
				wantExit(t, cli.ExitOK, "apply", "store.yaml", "--plan")
			case strings.Contains(comment, "exit code 3"):
				printed += wantExit(t, cli.ExitProblems, args[1:]...)
			case redirected:
				testkit.Must(t, os.WriteFile(strings.TrimSpace(output), []byte(wantExit(t, cli.ExitOK, args[1:]...)), 0o600))
			default:
				printed += wantExit(t, cli.ExitOK, args[1:]...)
			}
		}
		outputs = append(outputs, printed)
	}
	compare(outputs...)
}

func TestApplyAtStartChangesNothingIfTheFileIsWrong(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("typo.yaml", []byte("bukets: {}"), 0o600))
	wantExit(t, cli.ExitUsage, "server", "--apply", "typo.yaml")
	if _, err := os.Stat("data"); err == nil {
		t.Error("the server has created its data directory")
	}
	testkit.Must(t, os.WriteFile("store.yaml", []byte("buckets: {data: {}}\nusers: {u: {groups: [absent]}}"), 0o600))
	serveUntilLogged(t, "store.yaml:2", "server", "--apply", "store.yaml")
	wantExit(t, cli.ExitUsage, "apply", "store.yaml", "--timeout", "1m")
	if got := wantExit(t, cli.ExitOK, "export"); got != "{}\n" {
		t.Errorf("the store has %s, want nothing", got)
	}
}

func TestApplyAtStartDisablesRemovedUsers(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Run("first start", func(t *testing.T) {
		testkit.Must(t, os.WriteFile("store.yaml", []byte("name: a\nusers: {ann: {}}"), 0o600))
		serveUntilLogged(t, "file applied", "server", "--apply", "store.yaml")
	})
	testkit.Must(t, os.WriteFile("store.yaml", []byte("name: a"), 0o600))
	serveUntilLogged(t, "removed user disabled", "server", "--apply", "store.yaml")
	if got := wantExit(t, cli.ExitOK, "user", "show", "ann"); !strings.Contains(got, "is disabled") {
		t.Errorf("want a disabled user, got %s", got)
	}
}

func TestApplyAtStartCountsAsSecureTransport(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("store.yaml", []byte(`buckets: {data: {cors: {CORSRules: [{AllowedOrigins: [a], AllowedMethods: [GET]}]},
  policy: {Statement: {Effect: Deny, Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::data", Condition: {Bool: {"aws:SecureTransport": false}}}}}}`), 0o600))
	serveUntilLogged(t, "file applied", "server", "--apply", "store.yaml")
	if _, _, stderr := clitest.Run(t.Context(), cli.Deps{Now: time.Now}, "export"); !strings.Contains(stderr, "AccessDenied") {
		t.Errorf("another client on this machine gets %q, want AccessDenied", stderr)
	}
}

func TestApplyClaimsNoMatchWhileUsersOfNoFileHaveAccess(t *testing.T) {
	tier.CI(t)
	t.Chdir(t.TempDir())
	serveUntilLogged(t, "msg=serving", "server")
	testkit.Must(t, os.WriteFile("store.yaml", []byte("buckets: {docs: {}}"), 0o600))
	wantExit(t, cli.ExitOK, "apply", "store.yaml")
	wantExit(t, cli.ExitOK, "user", "create", "ann", "--bucket", "docs", "--read-only") // unmarked, like the users of 0.6.0
	_, stdout, stderr := clitest.Run(t.Context(), cli.Deps{Now: time.Now}, "apply", "store.yaml")
	if strings.Contains(stdout, "matches") || !strings.HasSuffix(stderr, ": ann\n") {
		t.Errorf("got %q and %q, want no match, and the name of the user", stdout, stderr)
	}
	wantExit(t, cli.ExitOK, "user", "disable", "ann")
	if out := wantExit(t, cli.ExitOK, "apply", "store.yaml"); !strings.Contains(out, "matches") {
		t.Errorf("got %q, want a match when the user is disabled", out)
	}
}
