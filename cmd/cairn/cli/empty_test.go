package cli

import (
	"strings"
	"testing"
)

func TestEmptyValuesNeverWidenACommand(t *testing.T) {
	for line, rejected := range map[string]bool{
		"user remove ann --key '' -y":              true,
		"user remove ann --key= -y":                true,
		"user disable ann --key ''":                true,
		"replication failover '' --force -y":       true,
		"replication resync b --site '' --deletes": true,
		"protect none --class '' -y":               true,
		"recover --lost '' -y":                     true,
		"alarms tell '' -y":                        true,
		"alarms tell -y":                           false,
		"user remove ann -y":                       false,
		"user remove ann --key K -y":               false,
		"replication failover --force -y":          false,
		"keys create --description ''":             false,
		"usage ''":                                 false,
	} {
		args := strings.Split(strings.ReplaceAll(line, "''", ""), " ")
		code, _, got := run(t, Deps{}, append(args, "--data-dir", t.TempDir())...) // without credentials, it sends nothing
		if (code == ExitUsage && strings.Contains(got, "is empty, so nothing")) != rejected {
			t.Errorf("%s: want rejected=%v, got exit code %d and %q", line, rejected, code, got)
		}
	}
}
