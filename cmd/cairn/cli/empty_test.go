package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/test/testkit"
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

// refusalOfServer returns the errors of a command with a server's settings. Its store does not exist, so it ends at once.
func refusalOfServer(t *testing.T, args ...string) string {
	t.Helper()
	_, _, got := run(t, Deps{}, append([]string{"restore", "keys", "--data-dir", t.TempDir()}, args...)...)
	return got
}

func TestEmptySettingsNeverMakeAServerLessSafe(t *testing.T) {
	for flag, names := range map[string]struct{ variable, line string }{
		"seal-key-file":       {"CAIRN_SEAL_KEY_FILE", `seal-key-file: ""`},
		"tls-cert":            {"CAIRN_TLS_CERT", `tls-cert: ""`},
		"tls-key":             {"CAIRN_TLS_KEY", `tls-key: " "`},
		"admin-tls":           {"CAIRN_ADMIN_TLS", `admin-tls: ""`},
		"admin-ca":            {"CAIRN_ADMIN_CA", `admin-ca: ""`},
		"apply":               {"CAIRN_APPLY", `apply: ""`},
		"machine":             {"CAIRN_MACHINE", `machine: ""`},
		"drive":               {"CAIRN_DRIVES", `drives: []`},
		"compat-cors-origins": {"CAIRN_COMPAT_CORS_ORIGINS", `compat-cors-origins: []`},
	} {
		t.Run(flag, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "cairn.yaml")
			testkit.Must(t, os.WriteFile(file, []byte(names.line), 0o600))
			got := []string{refusalOfServer(t, "--"+flag+"="), refusalOfServer(t, "--config", file)}
			t.Setenv(names.variable, "")
			for _, text := range append(got, refusalOfServer(t)) {
				if !strings.Contains(text, flag) || (!strings.Contains(text, "is empty") && !strings.Contains(text, `""`)) {
					t.Errorf("got %q, want a refusal that names the empty flag", text)
				}
			}
		})
	}
}

func TestHarmlessAndOverriddenEmptySettingsAreAccepted(t *testing.T) {
	for _, variable := range []string{"CAIRN_ZONE", "CAIRN_JOIN", "CAIRN_DOMAINS", "CAIRN_APPLY"} {
		t.Setenv(variable, "")
	}
	if got := refusalOfServer(t, "--apply", "store.yaml", "--trusted-proxies="); strings.Contains(got, "is empty") {
		t.Error(got)
	}
}

func TestEncryptionOfMetadataCannotBeTurnedOff(t *testing.T) {
	for value, refused := range map[string]bool{"true": false, "false": true} {
		if got := refusalOfServer(t, "--encrypt-metadata="+value); strings.Contains(got, "encrypt-metadata") != refused {
			t.Errorf("%s: got %q, want refused=%v", value, got, refused)
		}
	}
}
