package cli

import (
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"cairn/server/config"
)

// Durations are taken as people write them by every command, not by the server alone.
func TestDurationsOfCommands(t *testing.T) {
	var c commands
	parser, err := kong.New(&c, append(config.Options(), kong.Name("cairn"))...)
	if err != nil {
		t.Fatal(err)
	}
	const day = 24 * time.Hour
	if _, err := parser.Parse([]string{"events", "target", "add", "a", "log", "--max-age", "1w"}); err != nil || c.Events.Target.Add.MaxAge != 7*day {
		t.Errorf("--max-age 1w: %s %v", c.Events.Target.Add.MaxAge, err)
	}
	if _, err := parser.Parse(
		[]string{"cluster", "token", "--valid", "1d12h", "--timeout", "90 s"},
	); err != nil || c.Cluster.Token.Valid != 36*time.Hour ||
		c.Cluster.Token.Wait != 90*time.Second {
		t.Errorf("--valid 1d12h --timeout 90 s: %s %s %v", c.Cluster.Token.Valid, c.Cluster.Token.Wait, err)
	}
}
