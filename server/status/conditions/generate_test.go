package conditions

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// update writes the generated files instead of comparing them: go test ./server/status/conditions -update.
func update() bool { return flag.Lookup("update").Value.String() == "true" }

func TestMain(m *testing.M) {
	flag.Bool("update", false, "write the generated files")
	flag.Parse()
	os.Exit(m.Run())
}

const pageMark = "go test ./server/status/conditions -update -->\n"

func TestEveryConditionHasAdvice(t *testing.T) {
	for _, r := range Table() {
		if r.Do == "" {
			t.Errorf("%s: want advice in Do, for the manual and for Prometheus", r.Name)
		}
	}
}

// TestGenerated: the Prometheus rules and docs/reference/alarms.md match the table of conditions.
func TestGenerated(t *testing.T) {
	root := testkit.RepoPath()
	for path, want := range map[string]func(old string) string{
		filepath.Join(root, "packaging", "monitoring", "prometheus-rules.yaml"): func(string) string { return PrometheusRules() },
		filepath.Join(root, "docs", "reference", "alarms.md"): func(old string) string {
			head, _, found := strings.Cut(old, pageMark)
			if !found {
				t.Fatalf("want %q in docs/reference/alarms.md", pageMark)
			}
			return head + pageMark + Manual()
		},
	} {
		old, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		now := want(string(old))
		switch {
		case now == string(old):
		case update():
			if err := os.WriteFile(path, []byte(now), 0o644); err != nil {
				t.Fatal(err)
			}
		default:
			t.Errorf("%s differs from the table of conditions: go test ./server/status/conditions -update writes it", filepath.Base(path))
		}
	}
}
