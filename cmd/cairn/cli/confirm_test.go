package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/history"
	"cairn/server/status"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/tier"
)

// TestEffects: the effect of every command is known, and those that remove something ask for confirmation.
func TestEffects(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range parser.Model.Leaves(false) {
		name := strings.TrimPrefix(leaf.FullPath(), "cairn ")
		what := leaf.Tag.Get("effect")
		if what != reads && what != changes && what != removes {
			t.Errorf("%q: want the tag effect with reads, changes or removes, got %q", name, what)
		}
		_, asks := leaf.Target.Addr().Interface().(remover)
		yes := slices.ContainsFunc(leaf.Flags, func(f *kong.Flag) bool { return f.Name == "yes" })
		if want := what == removes; asks != want || yes != want {
			t.Errorf("%q: removes something: %v, asks for confirmation: %v, has --yes: %v", name, want, asks, yes)
		}
	}
}

// TestConfirm: on a terminal each remover tells what it does and does it only after a yes; a script needs --yes or
// CAIRN_YES. What changes nothing never asks.
func TestConfirm(t *testing.T) {
	tier.CI(t)
	changed := 0 // requests that are more than a question
	s3 := publicBuckets(t, func() { changed++ })
	removing := map[string][]string{
		"bucket delete": {"bucket delete b --endpoint " + s3}, "bucket private": {"bucket private b --endpoint " + s3},
		"cluster leave": {"cluster leave b1", "cluster leave --zone b", "cluster leave b1 --lost"}, "cluster finalize": {"cluster finalize"}, "drive retire": {"drive retire b1:/mnt/disk1"},
		"drive replace": {"drive replace b1:/mnt/disk1", "drive replace b1:/mnt/disk1 --force"}, "recover": {"recover --lost b1"}, "restore metadata": {"restore metadata --replace --from BACKUP"},
		"backup forget":   {"backup forget 0123456789ab"},
		"mapping remove":  {"mapping remove MAPPING"},
		"salvage release": {"salvage release"}, "user delete": {"user remove ann", "user remove ann --key OLDKEY"}, "keys delete": {"keys delete payments"}, "keys service remove": {"keys service remove vault"},
		"site add": {"site add east --endpoint https://east.example.com --access-key KEY --secret-key-file " + secretFile(t, "secret") + " --replace"}, "site remove": {"site remove east"},
		"replication home": {"replication home b --here", "replication home b --none"}, "replication failover": {"replication failover b --to east", "replication failover --force"},
		"cluster set-zone": {"cluster set-zone b1 c"}, "drive set-zone": {"drive set-zone /mnt/disk1 c"}, "aside delete": {"aside delete b1:/mnt/disk1/state.corrupt"},
		"protect": {"protect none"}, "media": {"media ssd"}, "import finish": {"import finish --no-wait"}, "import cancel": {"import cancel --no-wait"},
		"import switched": {"import switched"},
		"bucket restore":  {"bucket restore b --at now"},
		"bucket history":  {"bucket history b --days 0 --now", "bucket history b --days 3 --now"},
		"bucket purge":    {"bucket purge b --all"},
		"user revoke":     {"user revoke OLDKEY"}, "confirm": {"confirm"},
		"rejoin":             {"rejoin a1"},
		"events discard":     {"events discard ops"},
		"ldap remove":        {"ldap remove"},
		"replication mirror": {"replication mirror east", "replication mirror --stop"},
		"events target add":  {"events target add ops log --replace"}, "events target remove": {"events target remove ops", "events target remove ops --force"}, "alarms tell": {"alarms tell", "alarms tell --room-days 5"},
	}
	for name, what := range effects() {
		if what == removes && len(removing[name]) == 0 {
			t.Errorf("%q is not tried", name)
		}
	}
	dir := t.TempDir()
	root, _, err := config.EnsureCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := seal.Derive(root.SecretKey, "cairn: admin request, 1 "+r.Header.Get("X-Amz-Cairn-Nonce"))
		if r.Method != http.MethodGet && (r.URL.Path != "/v1/userkeys/revoke" || !r.URL.Query().Has("plan")) {
			changed++
		}
		if r.URL.Path == "/v1/import" {
			_, _ = w.Write(key.Seal([]byte(`{"write_back_deferred": true}`), "response"))
			return
		}
		if r.URL.Path == "/v1/bucket/purge" || r.URL.Path == "/v1/bucket/restore/plan" {
			_, _ = w.Write([]byte(`{"plan": {"versions": 1}, "purged": {"versions": 1}}`))
			return
		}
		document := `{"token": "hold", "lowers": true, "lowered": ["STANDARD"], "delete_at": "2027-01-02T15:04:05Z"}`
		_, _ = w.Write(key.Seal([]byte(document), "response"))
	}))
	defer server.Close()
	if err := os.WriteFile(filepath.Join(dir, history.TokenFile), []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	try := func(line, answer string, asked bool, flags ...string) (did bool, errOut string) {
		before := changed
		d := Deps{RestoreMetadata: func(context.Context, config.Config, *backup.Backup, backup.RestoreOptions, func(backup.Progress)) (backup.Restored, error) {
			changed++
			return backup.Restored{}, nil
		}, RecoverOffline: func(context.Context, config.Config, string, []string, bool) (status.RecoverPlan, error) {
			return status.RecoverPlan{}, nil
		}}
		if asked {
			d.Ask = strings.NewReader(answer)
		}
		args := append(strings.Fields(strings.ReplaceAll(line, "BACKUP", emptyBackup(t))), "--data-dir", dir, "--admin", server.URL)
		_, _, errOut = run(t, d, append(args, flags...)...)
		return changed > before, errOut
	}
	for _, lines := range removing {
		for _, line := range lines {
			for _, no := range []string{"", "\n", "n\n", "b1\n"} {
				if did, errOut := try(line, no, true); did || !strings.Contains(errOut, "This ") || !strings.Contains(errOut, "[y/N]") || !strings.Contains(errOut, "nothing was changed") {
					t.Errorf("%s, answered %q: done %v\n%s", line, no, did, errOut)
				}
			}
			if did, errOut := try(line, "", false); did || !strings.Contains(errOut, "This ") || !strings.Contains(errOut, "without a terminal") {
				t.Errorf("%s in a script: done %v\n%s", line, did, errOut)
			}
			if strings.HasPrefix(line, "restore") { // needs a real backup from here on
				continue
			}
			if did, errOut := try(line, "Yes\n", true); !did {
				t.Errorf("%s, confirmed: not done\n%s", line, errOut)
			}
			for _, how := range []bool{true, false} {
				if did, errOut := try(line, "", how, "--yes"); !did || strings.Contains(errOut, "[y/N]") {
					t.Errorf("%s --yes, at a terminal %v: done %v\n%s", line, how, did, errOut)
				}
			}
			t.Run("variable", func(t *testing.T) {
				t.Setenv("CAIRN_YES", "true")
				if did, errOut := try(line, "", false); !did {
					t.Errorf("%s with CAIRN_YES: not done\n%s", line, errOut)
				}
			})
		}
	}
	for _, line := range []string{
		"cluster leave b1 --plan", "cluster leave b1 --cancel", "cluster leave", "drive retire /d --plan",
		"drive replace /d --plan", "recover", "recover --lost b1 --plan", "events target add ops log",
		"alarms tell ops", "replication home b", "replication failover --force --plan", "replication failover --cancel",
		"protect", "protect none --plan", "cluster set-zone b1 c --plan", "status",
		"bucket history b", "bucket history b --days 0",
	} {
		if _, errOut := try(line, "", true); strings.Contains(errOut, "[y/N]") {
			t.Errorf("%s asks for confirmation:\n%s", line, errOut)
		}
		if _, errOut := try(line, "", false); strings.Contains(errOut, "--yes") {
			t.Errorf("%s requires --yes:\n%s", line, errOut)
		}
	}
}

func emptyBackup(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "backup")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
