package delivery

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// The manual's statement that events are delivered at least once is next to the limits of that
// guarantee, and these limits match the defaults.
func TestDocumentedDeliveryLimitsMatchTheDefaults(t *testing.T) {
	var c Config
	c.setDefaults()
	paragraphs := func(file string) []string {
		text, err := os.ReadFile(testkit.RepoPath(file))
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(`\n\s*\n|\n- `).Split(string(text), -1)
	}
	promises := 0
	for _, p := range paragraphs("docs/reference/guarantees.md") {
		if strings.Contains(p, "Events are delivered") {
			promises++
			if !strings.Contains(p, "drops and counts the oldest events") {
				t.Errorf("docs/reference/guarantees.md promises events without their bound:\n%s", p)
			}
		}
		if regexp.MustCompile(`(?i)\bno event\b.*\blost\b`).MatchString(p) {
			t.Errorf("docs/reference/guarantees.md promises more than a queue with a bound can hold:\n%s", p)
		}
	}
	if promises != 1 {
		t.Errorf("docs/reference/guarantees.md promises events in %d places", promises)
	}
	manual := strings.Join(paragraphs(filepath.Join("docs", "reference", "events.md")), "\n")
	for _, bound := range []string{
		fmt.Sprintf("`--queue-max` events (%d million), or %d GiB", c.QueueMax/1_000_000, c.QueueBytes>>30),
		"`--max-age` (none by default)",
	} {
		if !strings.Contains(manual, bound) {
			t.Errorf("docs/reference/events.md does not say %q", bound)
		}
	}
}
