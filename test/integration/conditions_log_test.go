//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

// TestLostZoneLogsOneLineForEachDrive takes the steps of the tour in README.md.
func TestLostZoneLogsOneLineForEachDrive(t *testing.T) {
	const lineMax = 300
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		m := newMachine(t, "zones: 3", "drives-per-zone: 2")
		m.setting("log-level", "info")
		m.start()
		defer m.halt()
		m.fill()
		before := len(m.log.String())
		m.must(m.fs.Rename(m.dir+"/zone-b", "/lost"))
		m.wantFilled()
		m.condition("drive-failing:"+m.drive("b", 2), true)
		m.store(2)
		time.Sleep(30 * time.Second)
		for n := range 2 {
			m.must(m.fs.MkdirAll(m.drive("b", n+1), 0o755))
		}
		m.until("the data is healthy", func() bool { return m.status().Redundancy.Whole })
		var problems []string
		for line := range strings.Lines(strings.ReplaceAll(m.log.String()[before:], m.dir, "/tmp/cairn-tour/data")) {
			if len(line) > lineMax {
				t.Errorf("want at most %d characters, got %s", lineMax, line)
			}
			if !strings.Contains(line, "level=INFO") {
				problems = append(problems, line)
			}
		}
		all := strings.Join(problems, "")
		if len(problems) != 2 || !strings.Contains(all, "drive-1 is missing") || !strings.Contains(all, "drive-2 is missing") {
			t.Errorf("want one line for each drive, got:\n%s", all)
		}
	})
}
