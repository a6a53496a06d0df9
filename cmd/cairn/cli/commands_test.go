package cli

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/status"
)

type workersServer struct {
	backend
	workers []status.Worker
}

func (s *workersServer) handlers() []admin.Handler {
	return []admin.Handler{respond(admin.ListWorkers, s.workers)}
}

func TestWorkersShowsStatesAndLastErrors(t *testing.T) {
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	workers := []status.Worker{
		{Node: "a1", Name: "repair", State: "backoff", LastRun: &at, LastError: "no space", LastErrorAt: &at},
		{Node: "a1", Name: "scrub", State: "waiting"},
		{Node: "b1", State: "unknown", LastError: "unreachable"},
	}
	dir, addr := runningAs(t, &workersServer{workers: workers})
	const want = `NODE  WORKER  PURPOSE                              STATE    LAST RUN              LAST ERROR
a1    repair  rebuilds shards that a write missed  backoff  2027-01-02T03:04:05Z  2027-01-02T03:04:05Z no space
a1    scrub   reads all data to find damage        waiting  -                     -
b1    -       -                                    unknown  -                     unreachable
`
	if code, out, stderr := run(t, Deps{}, "workers", "-d", dir, "--admin", addr); code != ExitOK || out != want {
		t.Errorf("want exit code 0 and\n%sgot %d and\n%s%s", want, code, out, stderr)
	}
	_, out, _ := run(t, Deps{}, "workers", "--json", "-d", dir, "--admin", addr)
	var got []status.Worker
	if err := json.Unmarshal([]byte(out), &got); err != nil || !reflect.DeepEqual(got, workers) {
		t.Errorf("want %+v as JSON, got %s (%v)", workers, out, err)
	}
}

func TestHelpDescribesADozenCommandsAndNamesTheRest(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	_, top, _ := run(t, Deps{}, "--help")
	_, more, _ := strings.Cut(top, "\nMore commands:\n")
	more, _, _ = strings.Cut(more, "\n\n")
	named, described := strings.Fields(strings.ReplaceAll(more, ",", "")), 0
	for _, n := range children(parser.Model.Node) {
		inFull := strings.Contains(top, "\n  "+n.Name+" ") && strings.Contains(top, n.Help)
		if inFull == slices.Contains(named, n.Name) {
			t.Errorf("want %s either described or named, got\n%s", n.Name, top)
		}
		if inFull {
			described++
		}
	}
	if lines := strings.Count(top, "\n"); described != 12 || lines > 45 || !strings.Contains(top, "\n  0  success\n") {
		t.Errorf("want 12 descriptions and the exit codes in at most 45 lines, got %d in %d:\n%s", described, lines, top)
	}
	if _, below, _ := run(t, Deps{}, "events", "target", "--help"); !strings.Contains(below, "\nCommands:") {
		t.Errorf("want subcommands without a group, got\n%s", below)
	}
}
