package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestUsageErrorsLeadToHelp(t *testing.T) {
	for line, want := range map[string][]string{
		"ls":            {`unknown command "ls"`, "run 'cairn --help'"},
		"stauts":        {`unknown command "stauts", did you mean "status"?`},
		"user invite":   {`unknown command "invite"`, "The commands of 'cairn user' are: create, ", "run 'cairn user --help'"},
		"status --nope": {"unknown flag --nope", "run 'cairn status --help'"},
		"status extra":  {"unexpected argument extra"},
	} {
		code, _, got := run(t, Deps{}, strings.Fields(line)...)
		for _, part := range want {
			if code != ExitUsage || !strings.Contains(got, part) {
				t.Errorf("%s: want exit code %d and %q, got %d and %q", line, ExitUsage, part, code, got)
			}
		}
	}
}

// The parser trims the start of a help text. An example there would lose its indentation and be wrapped like prose.
func TestHelpDoesNotBeginWithAnExample(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(false) {
		if strings.HasPrefix(command.Detail, " ") {
			t.Errorf("%s: begin the help with a sentence", command.FullPath())
		}
	}
}

func TestRejectedCredentialsNameTheirSource(t *testing.T) {
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", "someone")
	t.Setenv("CAIRN_ROOT_SECRET_KEY", "a-wrong-secret")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/status" {
			http.Error(w, "wrong credentials", http.StatusUnauthorized)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, "<Error><Code>InvalidAccessKeyId</Code><Message>No such key.</Message></Error>")
	}))
	defer server.Close()
	for _, args := range [][]string{{"status", "--admin-listen", server.URL}, {"try", "--endpoint", server.URL}} {
		code, _, got := run(t, Deps{Now: time.Now}, args...)
		if code != ExitFailed || !strings.Contains(got, "rejected the root credentials in CAIRN_ROOT_ACCESS_KEY") || strings.Contains(got, "--data-dir") || strings.Contains(got, "<") {
			t.Errorf("%s: exit code %d: %s", args[0], code, got)
		}
	}
}

func TestWrongGuessesNameTheRightCommand(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"du photos": "cairn usage", "quota set photos": "cairn limits set", "policy attach": "cairn apply", "node list": "cairn status --all",
		"node add": "cairn cluster token", "undelete photos/a": "cairn bucket restore", "bucket undelete photos": "cairn bucket restore",
		"restore photos": "cairn bucket restore", "join": "cairn cluster token", "backup status": "cairn backup list",
	} {
		args := strings.Fields(line)
		_, err := parser.Parse(args)
		if got := explainUsage(parser, args, err).Error(); !strings.Contains(got, "'"+want) || strings.Contains(got, "did you mean") {
			t.Errorf("%s: want %q and no similar word, got %q", line, want, got)
		}
	}
}

func TestHabitsAreNoCommandsAndAdviseRealOnes(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	exists := func(line string) bool {
		_, rest := deepestCommand(parser.Model.Node, respell(parser, strings.Fields(line)))
		return len(rest) == 0
	}
	advised := regexp.MustCompile(`'cairn((?: [a-z][a-z-]*)+)`)
	for _, habit := range habits() {
		for guess := range strings.SplitSeq(habit.commands, ",") {
			if exists(guess) {
				t.Errorf("%q is a command, so its advice would hide its errors", guess)
			}
		}
		for _, m := range advised.FindAllStringSubmatch(habit.advice, -1) {
			if !exists(m[1]) {
				t.Errorf("the advice for %s names cairn%s, which does not exist", habit.commands, m[1])
			}
		}
	}
}
