package cli

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/server/status"
)

func isErrorObject(text string) bool {
	m := message{OK: true}
	return json.Unmarshal([]byte(text), &m) == nil && !m.OK && m.Error != ""
}

func TestInvalidCommandLinesEndWithAnErrorObject(t *testing.T) {
	for line, want := range map[string]bool{
		"plan --json": true, "plan x --json=true": true, "paln --json": true, "--json plan": true, "version --json --x": true,
		"plan x": false, "plan x --json=false": false, "plan -- --json": false,
	} {
		code, out, stderr := run(t, Deps{}, strings.Fields(line)...)
		if code != ExitUsage || isErrorObject(out) != want || !strings.HasPrefix(stderr, "cairn: ") {
			t.Errorf("%s: want exit code 2, a text, and an error object: %t; got %d\n%s%s", line, want, code, out, stderr)
		}
	}
}

// failingServer fails after a part of each response.
type failingServer struct{ all }

func (s *failingServer) handlers() []admin.Handler {
	failure := errors.New("the drive is gone")
	return append(s.all.handlers(),
		respond(admin.GetReplicationGaps, []status.ReplicationGap{{Text: failure.Error()}}),
		admin.ListUsers.Handle(func(_ context.Context, _ admin.None, send func(*admin.User) error) error {
			return errors.Join(send(&admin.User{Name: "x"}), failure)
		}),
		admin.GetUsage.Handle(func(_ context.Context, _ string, send func(*status.BucketUsage) error) (status.UsageTotal, error) {
			return status.UsageTotal{}, errors.Join(send(&status.BucketUsage{Bucket: "b"}), failure)
		}))
}

func TestErrorObjectFollowsLinesButNoDocument(t *testing.T) {
	server := &failingServer{}
	server.report.Found = 1
	dir, addr := runningAs(t, server)
	ask := func(line string) (int, string, string) {
		return run(t, Deps{}, append(strings.Fields(line), "--json", "-d", dir, "--admin", addr)...)
	}
	for _, line := range []string{"user list", "usage"} {
		code, out, _ := ask(line)
		if first, rest, _ := strings.Cut(out, "\n"); code != ExitFailed || !json.Valid([]byte(first)) || !isErrorObject(rest) {
			t.Errorf("%s: want exit code 1, a line and an error object, got %d\n%s", line, code, out)
		}
	}
	code, out, stderr := ask("replication status --wait")
	if _, rest, _ := strings.Cut(stderr, "gone\n"); code != ExitFailed || !json.Valid([]byte(out)) || !isErrorObject(rest) {
		t.Errorf("want exit code 1, one document, and an error object on the standard error, got %d\n%s%s", code, out, stderr)
	}
	if code, out, stderr := ask("verify"); code != ExitProblems || !json.Valid([]byte(out)) || strings.Contains(out+stderr, `"ok":false`) {
		t.Errorf("verify: want exit code 3 and only the report, got %d\n%s%s", code, out, stderr)
	}
}

func TestCommandsThatPrintLinesOfJSONDeclareIt(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`\blines?\b`)
	for _, leaf := range parser.Model.Leaves(false) {
		for _, f := range leaf.Flags {
			if f.Name == "json" && lines.MatchString(f.Help) != (shapeOf(leaf) == jsonLines) {
				t.Errorf("%s --json: want the tag lines to match the help %q", leaf.Path(), f.Help)
			}
		}
	}
}
