package cli

import (
	"strings"
	"testing"
)

func TestEmptyValuesNeverWidenACommand(t *testing.T) {
	for line, rejected := range map[string]bool{
		"user remove ann --key '' -y":                       true,
		"user remove ann --key= -y":                         true,
		"user disable ann --key ''":                         true,
		"replication failover '' --force -y":                true,
		"replication resync b --site '' --deletes":          true,
		"protect none --class '' -y":                        true,
		"recover --lost '' -y":                              true,
		"alarms tell '' -y":                                 true,
		"alarms tell -y":                                    false,
		"user remove ann -y":                                false,
		"user remove ann --key K -y":                        false,
		"replication failover --force -y":                   false,
		"keys create --description ''":                      false,
		"usage ''":                                          true,
		"audit find --user ''":                              true,
		"inventory b --prefix=":                             true,
		"keys export f --key a --key ''":                    true,
		"keys export f --key a,":                            true,
		"keys export f --key a,b --key=c":                   false,
		"alarms tell ops \t":                                true,
		"bucket purge b --prefix '' -y":                     true,
		"bucket purge -y --prefix a= b":                     false,
		"user create x --bucket b --prefix '' --read-write": true,
		"user create x --bucket '' --bucket b --read-only":  true,
		"events target add t webhook --set=url=":            false,
	} {
		args := strings.Split(strings.ReplaceAll(line, "''", ""), " ")
		code, _, got := run(t, Deps{}, append(args, "--data-dir", t.TempDir())...) // without credentials, it sends nothing
		if (code == ExitUsage && strings.Contains(got, "is empty, so nothing")) != rejected {
			t.Errorf("%s: want rejected=%v, got exit code %d and %q", line, rejected, code, got)
		}
	}
}
