package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/keys/keyfile"
	"cairn/server/status"
	"cairn/test/testkit/tier"
)

// all is a server that can do everything.
type all struct {
	sending
	member fakeMember
}

// respond returns a handler with a fixed response, by default the zero value.
func respond[Req, Resp any](e admin.Endpoint[Req, Resp], out ...Resp) admin.Handler {
	out = append(out, *new(Resp))
	return e.Handle(func(context.Context, Req) (Resp, error) { return out[0], nil })
}

func succeed[Req any](c admin.Command[Req]) admin.Handler {
	return c.Handle(func(context.Context, Req) error { return nil })
}

func (a *all) handlers() []admin.Handler {
	backups := admin.KeyBackupHandlers(func(context.Context, []string, *admin.ExportFile) ([]byte, *admin.ExportReceipt, error) {
		return []byte("{}"), nil, nil
	}, nil,
		func(context.Context, []byte) (*admin.KeysImported, error) {
			return &admin.KeysImported{Added: []string{"x"}}, nil
		})
	return slices.Concat(a.member.handlers(), a.sending.handlers(), a.imports(), backups, []admin.Handler{
		succeed(admin.PauseMoves), succeed(admin.FreeAside), succeed(admin.RotateCA), succeed(admin.RemoveSite),
		succeed(admin.AddReplication), succeed(admin.ReplicateDeletes), succeed(admin.EnableUser), succeed(admin.DisableUser),
		succeed(admin.RemoveUser), succeed(admin.PutKeyService), succeed(admin.RemoveKeyService), succeed(admin.EnableAudit),
		succeed(admin.DisableAudit), succeed(admin.ConfigureAlarms), succeed(admin.AcknowledgeAlarm), succeed(admin.SilenceAlarm),
		respond(admin.RemoveNodes), respond(admin.RemoveDrive), respond(admin.SetNodeZone), respond(admin.SetDriveZone),
		respond(admin.GetPublicURL),
		respond(admin.StartBackup), respond(admin.StopBackup), respond(admin.ListRounds), succeed(admin.ForgetWriter),
		respond(admin.Finalize), respond(admin.Protect), respond(admin.AssignMedia), respond(admin.AssignBucket), respond(admin.ReplaceDrive),
		respond(admin.Recover), respond(admin.RevokeKey), respond(admin.ExplainAccess), respond(admin.AddUser), respond(admin.GetUser),
		respond(admin.GetLDAP), respond(admin.SetLDAP), respond(admin.TestLDAP), respond(admin.SyncLDAP), succeed(admin.RemoveLDAP),
		respond(admin.ResetUserPassword), respond(admin.CreateUserKey), respond(admin.ListSites), respond(admin.PutSite),
		respond(admin.TestSite), respond(admin.GetReplication), respond(admin.GetReplicationGaps), respond(admin.PlanReplication),
		respond(admin.GetHomes), respond(admin.EncryptBuckets), respond(admin.GetEncryption), respond(admin.ListKeys),
		respond(admin.GetKey), respond(admin.CreateKey), respond(admin.GetAudit), respond(admin.Relink),
		respond(admin.ReleaseUnnamed), respond(admin.GetAlarms),
		respond(admin.GetCaller, admin.CallerInfo{}),
		respond(admin.Failover), respond(admin.Mirror), respond(admin.GetReplicationHold), respond(admin.ListWorkers),
		respond(admin.ListGroupMappings), respond(admin.AddGroupMapping), succeed(admin.RemoveGroupMapping),
		respond(admin.GetRestore, &status.RestoreJob{}),
		admin.GetChanges.Handle(func(context.Context, status.ChangesQuery, func(status.ScanProgress)) (*status.Changes, error) {
			return &status.Changes{}, nil
		}),
		respond(admin.GetHistory, &status.History{}), succeed(admin.Rejoin),
		admin.PlanPurge.Handle(func(context.Context, status.PurgeRequest, func(status.Purge)) (status.Purge, error) {
			return status.Purge{}, nil
		}),
		respond(admin.SetLimits, &status.Limits{}),
		admin.ListLimits.Handle(func(_ context.Context, _ status.LimitSubject, send func(*status.Limits) error) error {
			return send(&status.Limits{})
		}),
		respond(admin.SplitRange, admin.SplitResponse{Group: 3}),
		respond(admin.GetLifecycle, []status.Lifecycle{{Node: "n1"}}),
		respond(admin.Resync, admin.ResyncResponse{Destinations: []string{"x/b"}}),
		respond(admin.ChangeKey, &admin.KeyChanged{DeleteAt: &time.Time{}}),
		respond(admin.FindRecords, admin.AuditResponse{Records: []status.AuditRecord{{}}}),
		admin.GetUsage.Handle(func(_ context.Context, _ string, send func(*status.BucketUsage) error) (status.UsageTotal, error) {
			return status.UsageTotal{}, send(&status.BucketUsage{Bucket: "b"})
		}),
		admin.GetInventory.Handle(func(_ context.Context, _ admin.InventoryQuery, w io.Writer, ready func()) (int64, error) {
			ready()
			_, err := io.WriteString(w, "Bucket,Key\nb,k\n")
			return 1, err
		}),
		admin.SimulateLifecycle.Handle(func(context.Context, admin.SimulateQuery, func(status.SimulationProgress)) (status.Simulation, error) {
			return status.Simulation{}, nil
		}),
		admin.Trace.Handle(func(_ context.Context, _ status.TraceFilter, send func(status.TraceEvent) error) error {
			return send(status.TraceEvent{Node: "n1", Request: &status.TracedRequest{}})
		}),
		admin.Diagnose.Handle(func(context.Context, status.DoctorQuery, func(string)) (status.Diagnosis, error) {
			return status.Diagnosis{}, nil
		}),
		admin.ListUsers.Handle(func(_ context.Context, _ admin.None, send func(*admin.User) error) error {
			return send(&admin.User{Name: "x"})
		}),
		admin.VerifyReplication.Handle(func(_ context.Context, _ admin.SiteQuery, send func(admin.ComparisonLine) error) error {
			return send(admin.ComparisonLine{Report: &status.ReplicationReport{}})
		}),
	})
}

// savedIn is a file of keys whose passphrase is $PASSPHRASE.
func savedIn(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "saved")
	t.Setenv("PASSPHRASE", "passphrase")
	file, err := keyfile.Seal([]byte("{}"), "passphrase")
	if err == nil {
		err = os.WriteFile(path, file, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// commandArguments returns valid arguments for every command.
func commandArguments(t *testing.T) map[string][]string {
	old := []string{"--endpoint", "https://x.example.com", "--access-key", "KEY", "--secret-key-file", secretFile(t, "secret")}
	bucket := []string{"b", "--endpoint", publicBuckets(t, func() {})}
	empty := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<Empty/>") }))
	t.Cleanup(empty.Close)
	arguments := map[string][]string{ // by command; those without need none
		"import plan": old, "import start": old, "import status": {}, "import switched": {}, "import compare": {}, "import finish": {}, "import report": {}, "import cancel": {},
		"cluster check-scale": {"cairn", "6"}, "cluster init": {}, "public-url": {},

		"server": nil, "status": {}, "verify": {}, "cluster token": {}, "cluster split": {"2"}, "cluster leave": {"n2"}, "cluster finalize": {}, "cluster rotate-ca": {}, "recover": {}, "cluster pause": {}, "cluster resume": {}, "drive replace": {"n1:/mnt"}, "drive retire": {"n1:/mnt"},
		"cluster set-zone": {"n2", "b"}, "drive set-zone": {"/mnt", "b"}, "aside delete": {"n1:/mnt/state.corrupt"},
		"encrypt start": {"b"}, "encrypt stop": {"--all"}, "encrypt status": {}, "workers": {},
		"site add":  {"x", "--endpoint", "https://x.example.com", "--access-key", "KEY", "--secret-key-file", secretFile(t, "secret")},
		"site list": {}, "site test": {"x"}, "site remove": {"x"}, "replication add": {"b", "x"}, "replication status": {},
		"replication verify": {}, "replication resync": {"b"}, "replication deletes": {"b", "on"},
		"replication home": {}, "confirm": {},
		"rejoin": {"a1"}, "replication mirror": {"x"}, "replication failover": {"--force"},
		"lifecycle status": {}, "lifecycle simulate": {"b"}, "usage": {}, "inventory": {"b"}, "auth explain": {"ID"},
		"ldap set":  {"ldaps://x", "--bind-dn", "x", "--user-base", "x", "--password-file", secretFile(t, "secret")},
		"ldap show": {}, "ldap test": {}, "ldap sync": {}, "ldap remove": {}, "trace": {}, "doctor": {},
		"mapping add": {"x", "--provider", "ldap", "--group", "g"}, "mapping list": {}, "mapping remove": {"x"},
		"bucket changes": {"b"}, "bucket restore": {"b", "--status"}, "bucket history": {"b"}, "bucket purge": {"b", "--all", "--plan"},
		"user revoke": {"x", "--plan"}, "limits list": {}, "limits set": {"--bucket", "b", "--size", "1T"}, "limits delete": {"--bucket", "b"},
		"user create": {"x", "--bucket", "b", "--read-only"}, "user list": {}, "user show": {"x"}, "user rotate": {"x"}, "user password": {"x"}, "user disable": {"x"}, "user enable": {"x"}, "user delete": {"x"}, "events target add": {"x", "log"}, "events target list": {},
		"events target test": {"x"}, "events target remove": {"x"}, "events target kinds": nil, "events tail": {"--no-follow"}, "events replay": {"x"},
		"events discard": {"x"},

		"events dead": {}, "events status": {}, "audit start": {"--file"}, "audit stop": {}, "audit status": {}, "audit find": {}, "alarms list": {}, "alarms acknowledge": {"x"}, "alarms silence": {"x"}, "alarms tell": {"x"}, "credentials": nil, "dev": nil, "health": nil, "help": nil, "version": nil,
		"salvage release": {}, "salvage relink": {}, "backup metadata": nil, "restore metadata": nil, "restore keys": {}, "salvage list": nil, "salvage get": nil,
		"bucket create": bucket, "bucket list": bucket[1:], "bucket show": bucket, "bucket delete": bucket, "bucket public": bucket, "bucket private": bucket,
		"restore store": nil,
		"backup start":  {"x/bucket"}, "backup stop": {}, "backup list": {}, "backup forget": {"0123456789ab"},
		"drive list": {}, "context add": nil, "context list": {}, "context remove": {"x"},
		"apply": {secretFile(t, "{}"), "--endpoint", empty.URL}, "export": {"--endpoint", empty.URL},
		"try": nil, "plan": {"4T"}, "protect": {"auto"}, "media": {"any"}, "completion": {"bash"}, "manual": {t.TempDir()},
		"keys list": {}, "keys show": {"x"}, "keys create": {}, "keys rotate": {"x"}, "keys disable": {"x"}, "keys enable": {"x"}, "keys delete": {"x"}, "keys cancel-deletion": {"x"},
		"keys export": {filepath.Join(t.TempDir(), "new")}, "keys import": {savedIn(t), "--passphrase", "env:PASSPHRASE"},
		"keys service add": {"x", "vault", "https://127.0.0.1:1"}, "keys service remove": {"x"},
	}
	return arguments
}

// TestFullDisk: what every command prints is looked at. Into a full disk it ends with a message and as failed, also if
// a verification found problems.
func TestFullDisk(t *testing.T) {
	tier.CI(t)
	t.Setenv("CAIRN_YES", "true")
	dir, addr := runningAs(t, &all{report: status.Report{Found: 1}})
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	arguments := commandArguments(t)
	keys, err := config.ReadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	s3 := httptest.NewServer(&store{t: t, keys: keys, held: map[string]string{}})
	defer s3.Close()
	d := Deps{
		Stdout: full, Terminal: true, Now: time.Now, Version: "v1.2.3", Executable: "/bin/echo", Contexts: t.TempDir(),
		Serve: func(context.Context, config.Config, *slog.Logger) error { return nil },
	}
	try := func(args ...string) {
		t.Helper()
		errOut := &strings.Builder{}
		d.Stderr = errOut
		code, want := Run(t.Context(), args, d), ExitFailed
		if args[0] == "health" && !slices.Contains(args, "--json") || args[0] == "manual" { // they print nothing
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
		if slices.Contains([]string{"backup metadata", "restore store", "restore metadata", "salvage list", "salvage get"}, path) {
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
		case "context add":
			args = append(args, "x", "--replace", "--admin", addr, "--access-key", keys.AccessKey, "--secret-key-file", secretFile(t, keys.SecretKey))
		case "context list", "context remove":
		case "help", "version", "completion", "manual", "plan", "events target kinds":
		default:
			args = append(args, "--data-dir", dir, "--admin", "http://"+addr+"/")
		}
		try(args...)
		for _, f := range leaf.Flags {
			if f.Name == "json" {
				try(append(args, "--json")...)
				wantOnlyJSON(t, d, append(args, "--json"))
				wantErrorObjectWithoutNetwork(t, d, append(args, "--json"))
			}
		}
	}
	try("--help")
	try("--version")
	try("events", "target", "kinds", "webhook")
}

func wantOnlyJSON(t *testing.T, d Deps, args []string) {
	t.Helper()
	_, out, _ := run(t, d, args...)
	for values := json.NewDecoder(strings.NewReader(out)); values.More(); {
		if values.Decode(new(any)) != nil {
			t.Errorf("%q: want only JSON, got %s", args, out)
			return
		}
	}
}

func wantErrorObjectWithoutNetwork(t *testing.T, d Deps, args []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out strings.Builder
	d.Stdout, d.Stderr = &out, io.Discard
	d.Dial = func(context.Context, string, string) (net.Conn, error) {
		cancel() // ends retries
		return nil, errors.New("the network is down")
	}
	if code := Run(ctx, args, d); code != ExitOK && !isErrorObject(out.String()) {
		t.Errorf("%q: want only an error object after exit code %d, got %q", args, code, &out)
	}
}
