package cli

import (
	"context"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/status"
)

// all is a server that can do everything.
type all struct {
	sending
	member fakeMember
}

func (a *all) NewToken(ctx context.Context, valid time.Duration) (string, error) {
	return a.member.NewToken(ctx, valid)
}
func (*all) PauseMoves(context.Context, bool) error          { return nil }
func (*all) FreeAside(context.Context, string, string) error { return nil }
func (*all) PlanLeave(context.Context, status.RemovalTarget) (status.RemovalPlan, error) {
	return status.RemovalPlan{}, nil
}
func (*all) Leave(context.Context, status.RemovalTarget, bool, bool) (status.RemovalPlan, error) {
	return status.RemovalPlan{}, nil
}
func (*all) SetZone(context.Context, status.ZoneChange) (status.ZonePlan, error) {
	return status.ZonePlan{}, nil
}
func (*all) GiveUp(context.Context, status.RemovalTarget) error { return nil }
func (*all) Finalize(context.Context) (uint32, error)           { return 2, nil }
func (*all) RotateAuthority(context.Context) error              { return nil }
func (*all) SplitRange(context.Context, uint64) (uint64, error) { return 3, nil }
func (*all) Protect(context.Context, status.ProtectRequest) (status.ProtectPlan, error) {
	return status.ProtectPlan{}, nil
}
func (*all) AssignMedia(context.Context, status.MediaRequest) (status.MediaPlan, error) {
	return status.MediaPlan{}, nil
}
func (*all) LifecycleStatus(context.Context) []status.Lifecycle {
	return []status.Lifecycle{{Node: "n1"}}
}
func (*all) ReplaceDrive(context.Context, string, string, bool) (string, error) { return "done", nil }
func (*all) PlanReplace(context.Context, string, string) (string, error)        { return "planned", nil }
func (*all) Usage(_ context.Context, _ string, fn func(*status.BucketUsage) error) (status.UsageTotal, error) {
	return status.UsageTotal{}, fn(&status.BucketUsage{Bucket: "b"})
}
func (*all) Inventory(_ context.Context, _ admin.InventoryQuery, w io.Writer, ready func()) (int64, error) {
	ready()
	_, err := io.WriteString(w, "b,k\n")
	return 1, err
}
func (*all) Simulate(context.Context, admin.SimulateQuery, func(status.SimulationProgress)) (status.Simulation, error) {
	return status.Simulation{}, nil
}

func (*all) BackupRows(context.Context, *backup.Pos, io.Writer, func()) (backup.Answer, error) {
	return backup.Answer{}, nil
}
func (*all) PlanRecover(context.Context) (status.RecoverPlan, error) {
	return status.RecoverPlan{}, nil
}
func (*all) Recover(context.Context, []string) (status.RecoverPlan, error) {
	return status.RecoverPlan{}, nil
}
func (*all) Explain(context.Context, admin.ExplainQuery) (status.Explanation, error) {
	return status.Explanation{}, nil
}
func (*all) AddUser(context.Context, *admin.UserSpec) (admin.UserKey, error) {
	return admin.UserKey{}, nil
}
func (*all) Users(_ context.Context, fn func(*admin.User) error) error {
	return fn(&admin.User{Name: "x"})
}
func (*all) User(context.Context, string) (*admin.User, error)       { return &admin.User{Name: "x"}, nil }
func (*all) NewUserPassword(context.Context, string) (string, error) { return "x", nil }
func (*all) NewUserKey(context.Context, string) (admin.UserKey, error) {
	return admin.UserKey{}, nil
}
func (*all) Sites(context.Context) ([]status.Site, error) { return nil, nil }
func (*all) PutSite(context.Context, string, *admin.SiteSpec) (status.SiteTest, error) {
	return status.SiteTest{}, nil
}
func (*all) TestSite(context.Context, string, string) (status.SiteTest, error) {
	return status.SiteTest{}, nil
}
func (*all) RemoveSite(context.Context, string) error                          { return nil }
func (*all) Replication(context.Context, string) ([]status.Replication, error) { return nil, nil }
func (*all) AddReplication(context.Context, string, string, bool, bool) error  { return nil }
func (*all) ReplicateDeletes(context.Context, string, bool) error              { return nil }
func (*all) Resync(context.Context, string, string, bool) ([]string, error) {
	return []string{"x/b"}, nil
}
func (*all) VerifyReplication(_ context.Context, _, _ string, fn func(admin.ComparisonLine)) error {
	fn(admin.ComparisonLine{Report: &status.ReplicationReport{Differing: 1}})
	return nil
}
func (*all) ReplicationGaps(context.Context, string) ([]status.ReplicationGap, error) {
	return nil, nil
}

func (*all) PlanReplication(context.Context, string, string) (status.MergePlan, error) {
	return status.MergePlan{}, nil
}

func (*all) Homes(context.Context, string) (status.Homes, error) { return status.Homes{}, nil }
func (*all) Failover(context.Context, status.Failover) (status.FailoverPlan, error) {
	return status.FailoverPlan{}, nil
}
func (*all) EncryptAll(context.Context, string, bool) (int, error)   { return 1, nil }
func (*all) Encrypting(context.Context) []status.Encrypting          { return nil }
func (*all) SetUserKeys(context.Context, string, string, bool) error { return nil }
func (*all) RemoveUser(context.Context, string, string) error        { return nil }
func (*all) Keys(context.Context) (*admin.KeyList, error)            { return &admin.KeyList{}, nil }
func (*all) Key(context.Context, string) (*admin.KeyState, error)    { return &admin.KeyState{}, nil }
func (*all) AddKey(context.Context, *admin.KeySpec) (*admin.KeyState, error) {
	return &admin.KeyState{}, nil
}
func (*all) ChangeKey(context.Context, string, string, int) (*admin.KeyChanged, error) {
	return &admin.KeyChanged{DeleteAt: &time.Time{}}, nil
}
func (*all) ExportKeys(context.Context, []string) ([]byte, error) { return []byte("{}"), nil }
func (*all) ImportKeys(context.Context, []byte) (*admin.KeysImported, error) {
	return &admin.KeysImported{There: []string{"x"}}, nil
}
func (*all) PutKeyService(context.Context, *admin.KeyServiceSpec) error { return nil }
func (*all) RemoveKeyService(context.Context, string) error             { return nil }

// savedIn is a file of keys whose passphrase is $PASSPHRASE.
func savedIn(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "saved")
	t.Setenv("PASSPHRASE", "passphrase")
	file, err := saveKeys([]byte("{}"), "passphrase")
	if err == nil {
		err = os.WriteFile(path, file, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}
func (*all) AuditStatus(context.Context) (status.Audit, error) { return status.Audit{}, nil }
func (*all) SetTrail(context.Context, status.Trail) error      { return nil }
func (*all) EndTrail(context.Context) error                    { return nil }
func (*all) FindRecords(context.Context, *status.AuditQuery) (admin.AuditAnswer, error) {
	return admin.AuditAnswer{Records: []status.AuditRecord{{ID: "x", Record: []byte("{}")}}}, nil
}
func (*all) Relink(context.Context) (status.RelinkResult, error)       { return status.RelinkResult{}, nil }
func (*all) ReleaseUnnamed(context.Context) (bool, error)              { return true, nil }
func (*all) Alarms(context.Context) (status.Alarms, error)             { return status.Alarms{}, nil }
func (*all) ConfigureAlarms(context.Context, status.Alarms) error      { return nil }
func (*all) AcknowledgeAlarm(context.Context, string, string) error    { return nil }
func (*all) SilenceAlarm(context.Context, string, time.Duration) error { return nil }

// TestFullDisk: what every command prints is looked at. Into a full disk it ends with a message and as failed, also if
// a verification found problems.
func TestFullDisk(t *testing.T) {
	t.Setenv("CAIRN_YES", "true")
	dir, addr := runningAs(t, &all{sending: sending{backend: backend{report: status.Report{Found: 1}}}})
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	old := []string{"--endpoint", "https://x.example.com", "--access-key", "KEY", "--secret-key-file", secretFile(t, "secret")}
	arguments := map[string][]string{ // by command; those without need none
		"import plan": old, "import start": old, "import status": {}, "import switched": {}, "import compare": {}, "import finish": {}, "import report": {}, "import cancel": {},
		"server": nil, "status": {}, "verify": {}, "cluster token": {}, "cluster split": {"2"}, "cluster leave": {"n2"}, "cluster finalize": {}, "cluster rotate-ca": {}, "recover": {}, "cluster pause": {}, "cluster resume": {}, "drive replace": {"n1:/mnt"}, "drive retire": {"n1:/mnt"},
		"cluster set-zone": {"n2", "b"}, "drive set-zone": {"/mnt", "b"}, "aside free": {"n1:/mnt/state.corrupt"},
		"encrypt start": {"--bucket", "b"}, "encrypt stop": {"--all"}, "encrypt status": {},
		"site add":  {"x", "--endpoint", "https://x.example.com", "--access-key", "KEY", "--secret-key-file", secretFile(t, "secret")},
		"site list": {}, "site test": {"x"}, "site remove": {"x"}, "replication add": {"b", "x"}, "replication status": {},
		"replication verify": {}, "replication resync": {"b"}, "replication deletes": {"b", "on"},
		"replication home": {}, "replication mirror": {"x"}, "replication failover": {"--force"},
		"lifecycle status": {}, "lifecycle simulate": {"b"}, "usage": {}, "inventory": {"b"}, "auth explain": {"ID"},
		"user add": {"x", "--bucket", "b", "--read-only"}, "user list": {}, "user show": {"x"}, "user rotate": {"x"}, "user password": {"x"}, "user disable": {"x"}, "user enable": {"x"}, "user remove": {"x"}, "events target add": {"x", "log"}, "events target list": {},
		"events target test": {"x"}, "events target remove": {"x"}, "events target kinds": nil, "events tail": {"--no-follow"}, "events replay": {"x"},
		"events dead": {}, "events status": {}, "audit on": {"--file"}, "audit off": {}, "audit status": {}, "audit find": {}, "alarms list": {}, "alarms acknowledge": {"x"}, "alarms silence": {"x"}, "alarms tell": {"x"}, "credentials": nil, "dev": nil, "health": nil, "help": nil, "version": nil,
		"salvage release": {}, "salvage relink": {}, "backup metadata": nil, "restore metadata": nil, "restore keys": {}, "salvage list": nil, "salvage get": nil,
		"try": nil, "plan": {"4T"}, "protect": {"auto"}, "media": {"any"}, "completion": {"bash"}, "manual": {t.TempDir()},
		"keys list": {}, "keys show": {"x"}, "keys create": {}, "keys rotate": {"x"}, "keys disable": {"x"}, "keys enable": {"x"}, "keys delete": {"x"}, "keys keep": {"x"},
		"keys export": {filepath.Join(t.TempDir(), "new")}, "keys import": {savedIn(t), "--passphrase", "env:PASSPHRASE"}, "keys service add": {"x", "vault", "http://127.0.0.1:1"}, "keys service remove": {"x"},
	}
	keys, err := config.ReadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	s3 := httptest.NewServer(&store{t: t, keys: keys, held: map[string]string{}})
	defer s3.Close()
	d := Deps{
		Stdout: full, Terminal: true, Now: time.Now, Version: "v1.2.3", Executable: "/bin/echo",
		Serve: func(context.Context, config.Config, *slog.Logger) error { return nil },
	}
	try := func(args ...string) {
		t.Helper()
		errOut := &strings.Builder{}
		d.Stderr = errOut
		code, want := Run(t.Context(), args, d), ExitFailed
		if args[0] == "health" || args[0] == "manual" { // they print nothing
			want = ExitOK
		}
		if code != want || want != ExitOK && !strings.Contains(errOut.String(), "no space left on device") || strings.Contains(errOut.String(), "check that it is running") {
			t.Errorf("%q: exit %d\n%s", args, code, errOut)
		}
	}
	parser, err := newParser(t.Context(), d, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range parser.Model.Leaves(false) {
		path := strings.TrimPrefix(leaf.Path(), "cairn ")
		more, ok := arguments[path]
		if !ok {
			t.Errorf("how is %q called?", path)
			continue
		}
		if slices.Contains([]string{"backup metadata", "restore metadata", "salvage list", "salvage get"}, path) {
			continue // they need drives or an empty folder: test/e2e TestBackupRefusals
		}
		args := append(strings.Fields(path), more...)
		switch path {
		case "server", "credentials":
			args = append(args, "--data-dir", dir)
		case "dev":
			args = append(args, "--data-dir", filepath.Join(t.TempDir(), "dev"), "--zones", "1", "--nodes-per-zone", "1")
		case "health":
			args = append(args, "--admin", "http://"+addr)
		case "try":
			args = append(args, "--data-dir", dir, "--listen", strings.TrimPrefix(s3.URL, "http://"))
		case "help", "version", "completion", "manual", "plan", "events target kinds":
		default:
			args = append(args, "--data-dir", dir, "--admin", "http://"+addr+"/")
		}
		try(args...)
		for _, f := range leaf.Flags {
			if f.Name == "json" {
				try(append(args, "--json")...)
			}
		}
	}
	try("--help")
	try("--version")
	try("events", "target", "kinds", "webhook")
}
