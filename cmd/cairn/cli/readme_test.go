package cli_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"cairn/cmd/cairn/cli"
	"cairn/server/status"
	"cairn/test/testkit"
)

func TestLayoutsOfTheReadmeMatchThePlan(t *testing.T) {
	page, err := os.ReadFile(testkit.RepoPath("README.md"))
	testkit.Must(t, err)
	drives := func(n int) string { return strings.Repeat("4T ", n) }
	for _, layout := range []struct{ row, hardware string }{
		{"1 drive", drives(1)}, {"2 drives", drives(2)},
		{"3 or 4 drives", drives(3)}, {"3 or 4 drives", drives(4)},
		{"6 or 8 drives", drives(6)}, {"6 or 8 drives", drives(8)},
		{"2 machines", "a=4T b=4T w=witness"}, {"3 machines with", "a=4T b=4T c=4T"},
		{"3 zones with", "--zones a=4T b=4T c=4T"},
		{"3 machines or zones", "a=4T,4T b=4T,4T c=4T,4T"}, {"3 machines or zones", "--zones a=4T,4T b=4T,4T c=4T,4T"},
	} {
		var plan struct {
			Raw        float64 `json:"raw_bytes"`
			Usable     float64 `json:"usable_bytes"`
			Protection status.Protection
		}
		out := wantExit(t, cli.ExitOK, strings.Fields("plan --json "+layout.hardware)...)
		testkit.Must(t, json.Unmarshal([]byte(out), &plan))
		row := regexp.MustCompile(`(?m)^\| ` + layout.row + `.*`).Find(page)
		for text, want := range map[string]bool{
			fmt.Sprintf(" %.0f%%", 100*plan.Usable/plan.Raw): true,

			"nothing":        plan.Protection.Planned.Drives == 0,
			"any two drives": plan.Protection.Planned.Drives == 2,
			"any machine":    plan.Protection.Planned.Node,
		} {
			if got := strings.Contains(string(row), text); got != want {
				t.Errorf("cairn plan %s: the row %q contains %q: %t, want %t", layout.hardware, row, text, got, want)
			}
		}
	}
}

func TestPlansOfTheConceptsShowTheirRealOutput(t *testing.T) {
	page := testkit.ReadPage(t, "docs/start/concepts.md") + testkit.ReadPage(t, "docs/guides/two-machines.md")
	examples := regexp.MustCompile("```sh\n([^`]*)```\\s*```text\n([^`]*)```").FindAllStringSubmatch(page, -1)
	if len(examples) == 0 {
		t.Fatal("want docs/start/concepts.md to show commands with their output")
	}
	var outputs []string
	for _, example := range examples {
		var printed string
		for line := range strings.Lines(example[1]) {
			printed += wantExit(t, cli.ExitOK, strings.Fields(line)[1:]...)
		}
		outputs = append(outputs, printed)
	}
	testkit.Excerpts(t)(outputs...)
}
