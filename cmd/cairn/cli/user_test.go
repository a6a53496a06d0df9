package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/storage/base/errs"
)

// keeper has one user, backup, and notes what it is asked for.
type keeper struct {
	backend
	asked []string
}

func (k *keeper) handlers() []admin.Handler {
	return append(k.backend.handlers(),
		admin.AddUser.Handle(k.AddUser),
		admin.ListUsers.Handle(k.Users),
		admin.GetUser.Handle(k.User),
		admin.CreateUserKey.Handle(k.NewUserKey),
		admin.ResetUserPassword.Handle(k.NewUserPassword),
		admin.EnableUser.Handle(func(ctx context.Context, in admin.UserSelector) error { return k.SetUserKeys(ctx, in, true) }),
		admin.DisableUser.Handle(func(ctx context.Context, in admin.UserSelector) error { return k.SetUserKeys(ctx, in, false) }),
		admin.RemoveUser.Handle(k.RemoveUser),
	)
}

func (k *keeper) note(what ...string) { k.asked = append(k.asked, strings.Join(what, " ")) }

func (k *keeper) key() admin.UserKey {
	return admin.UserKey{User: "backup", AccessKey: "AKIAB", SecretKey: "it's", Endpoint: "http://[::]:9000", Region: "us-east-1"}
}

func (k *keeper) AddUser(_ context.Context, u *admin.UserSpec) (admin.UserKey, error) {
	if u.Bucket != "photos" {
		return admin.UserKey{}, errs.New(errs.NoSuchBucket, "", u.Bucket, "there is no such bucket")
	}
	text, err := json.Marshal(u)
	k.note("add", string(text))
	out := k.key()
	out.Policy = "{\n  \"Version\": \"2012-10-17\"\n}"
	return out, err
}

func (k *keeper) Users(_ context.Context, _ admin.None, fn func(*admin.User) error) error {
	u, err := k.User(context.Background(), "backup")
	if err != nil {
		return err
	}
	return fn(u)
}

func (k *keeper) User(_ context.Context, name string) (*admin.User, error) {
	if name != "backup" {
		return nil, errs.New(errs.NotFound, "", name, "there is no such user")
	}
	at := time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC)
	return &admin.User{Name: name, Account: "root", ARN: "arn:aws:iam::1:user/backup", Created: at, Groups: []string{"g"}, Policies: map[string]string{"p": "{}"},
		Keys: []admin.UserKeyState{{AccessKey: "AKIAB", Enabled: true, Created: at, Used: &at}, {AccessKey: "AKIAC", Created: at}}}, nil
}

func (k *keeper) NewUserKey(_ context.Context, name string) (admin.UserKey, error) {
	k.note("rotate", name)
	return k.key(), nil
}

func (k *keeper) NewUserPassword(_ context.Context, name string) (admin.UserPassword, error) {
	k.note("password", name)
	return admin.UserPassword{User: name, Password: "Abcd-1234"}, nil
}

func (k *keeper) SetUserKeys(_ context.Context, in admin.UserSelector, enabled bool) error {
	k.note("set", in.Name, in.AccessKey, map[bool]string{true: "on", false: "off"}[enabled])
	return nil
}

func (k *keeper) RemoveUser(_ context.Context, in admin.UserSelector) error {
	if in.Name == "a/b" {
		return errs.New(errs.InvalidState, "", in.Name, "no")
	}
	k.note("remove", in.Name, in.AccessKey)
	return nil
}

func TestUser(t *testing.T) {
	k := &keeper{}
	dir, addr := runningAs(t, k)
	cairn := func(want int, args ...string) string {
		t.Helper()
		code, out, errout := run(t, Deps{}, append(append([]string{"user"}, args...), "--data-dir", dir, "--admin", addr)...)
		if code != want {
			t.Fatalf("%q: exit code %d: %s%s", args, code, out, errout)
		}
		return out + errout
	}
	added := cairn(ExitOK, "add", "backup", "--bucket", "photos", "--prefix", "a b/", "--read-write")
	for _, want := range []string{"secret key  it's", `AWS_SECRET_ACCESS_KEY='it'\''s'`, "AWS_ENDPOINT_URL=http://127.0.0.1:9000 ", "aws s3 ls 's3://photos/a b/'", `#     "Version": "2012-10-17"`} {
		if !strings.Contains(added, want) {
			t.Errorf("no %s in\n%s", want, added)
		}
	}
	if sh, err := exec.LookPath("sh"); err == nil {
		out, err := exec.CommandContext(t.Context(), sh, "-c", `eval "$1" && printf %s "$AWS_SECRET_ACCESS_KEY"`, "sh", added).CombinedOutput()
		if err != nil || string(out) != "it's" {
			t.Errorf("a shell takes in %q, %v", out, err)
		}
	}
	var asJSON admin.UserKey
	if err := json.Unmarshal([]byte(cairn(ExitOK, "add", "backup", "--bucket", "photos", "--read-only", "--json")), &asJSON); err != nil || asJSON.AccessKey != "AKIAB" {
		t.Error(asJSON, err)
	}
	cairn(ExitUsage, "add", "backup", "--bucket", "photos")
	cairn(ExitUsage, "add", "backup", "--bucket", "photos", "--read-only", "--read-write")
	cairn(ExitUsage, "add", "backup", "--read-only")
	if out := cairn(ExitFailed, "add", "backup", "--bucket", "other", "--read-only"); !strings.Contains(out, "other: there is no such bucket") {
		t.Error(out)
	}
	if out := cairn(ExitOK, "list"); !strings.Contains(out, "AKIAB") || !strings.Contains(out, "2026-12-21T10:00:00Z") || !strings.Contains(out, "disabled  never") {
		t.Error(out)
	}
	if out := cairn(ExitOK, "show", "backup"); !strings.Contains(out, "group     g") || !strings.Contains(out, "policy    p") {
		t.Error(out)
	}
	cairn(ExitFailed, "show", "nobody")
	cairn(ExitOK, "rotate", "backup")
	if out := cairn(ExitOK, "password", "backup"); !strings.Contains(out, "password  Abcd-1234") {
		t.Error(out)
	}
	if out := cairn(ExitOK, "disable", "backup") + cairn(ExitOK, "enable", "backup"); !strings.Contains(out, "replication rules") || !strings.Contains(out, "stays disabled") {
		t.Errorf("got %q, want the effects on rules and keys", out)
	}
	cairn(ExitOK, "enable", "backup", "--key", "AKIAB")
	cairn(ExitOK, "remove", "backup", "--key", "AKIAB", "--yes")
	cairn(ExitOK, "remove", "backup", "--yes")
	cairn(ExitFailed, "remove", "a/b", "--yes")
	want := []string{`add {"name":"backup","bucket":"photos","prefix":"a b/","write":true}`, `add {"name":"backup","bucket":"photos"}`, "rotate backup", "password backup", "set backup  off", "set backup  on", "set backup AKIAB on", "remove backup AKIAB", "remove backup "}
	if got := strings.Join(k.asked, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("asked for\n%s", got)
	}
}

// suspendedKeeper has a service account whose parent is disabled.
type suspendedKeeper struct{ keeper }

func (s *suspendedKeeper) handlers() []admin.Handler {
	return append(s.keeper.handlers(),
		admin.GetUser.Handle(s.User),
	)
}

func (*suspendedKeeper) User(_ context.Context, name string) (*admin.User, error) {
	return &admin.User{Name: name, Parent: "ann", Suspended: true}, nil
}

func TestPrefixOfAUserMustBeAFolder(t *testing.T) {
	dir, addr := runningAs(t, &suspendedKeeper{})
	const create = "user create backup --bucket photos --read-only --prefix logs"
	newSession(t).want(ExitUsage, create+" -d "+dir+" --admin "+addr, "end it with a slash")
}

func TestUserCommandsWarnOfSurprises(t *testing.T) {
	dir, addr := runningAs(t, &suspendedKeeper{})
	for command, want := range map[string]string{
		"disable backup --key AKIAB":      "sessions and share links",
		"disable (account) --key AKIAB":   "sessions and share links",
		"remove backup --key AKIAB --yes": "sessions and share links",
		"enable backup":                   "suspended, because its user ann",
	} {
		code, out, errout := run(t, Deps{}, append(strings.Fields("user "+command), "--data-dir", dir, "--admin", addr)...)
		if code != ExitOK || !strings.Contains(out+errout, want) {
			t.Errorf("%s: got %d %q, want %q", command, code, out+errout, want)
		}
	}
}

func TestUsersMayDeleteVersionsOnlyOnRequest(t *testing.T) {
	store, s := " -d "+startLiveStore(t).dir, newSession(t)
	s.want(ExitOK, "bucket create files --versioning"+store, "")
	const create = "user create --bucket files --prefix in/ "
	s.want(ExitUsage, create+"reader --read-only --delete-versions"+store, "needs --read-write")
	for _, user := range []string{"reader --read-only", "writer --read-write", "mover --read-write --delete-versions"} {
		s.want(ExitOK, create+user+store, "")
	}
	for request, want := range map[string]bool{
		"reader s3:DeleteObjectVersion files/in/a": false, "writer s3:DeleteObjectVersion files/in/a": false,
		"mover s3:DeleteObjectVersion files/in/a": true, "mover s3:DeleteObjectVersion files/out/a": false,
		"mover s3:BypassGovernanceRetention files/in/a": false,
	} {
		s.want(ExitOK, "auth explain --json --as "+request+store, fmt.Sprintf(`"allowed":%t`, want))
	}
}

func TestListCountsAllThatCameFromAReplacedKey(t *testing.T) {
	var out strings.Builder
	table := &userTable{w: &out, replaced: map[string]int{}}
	table.add(&admin.User{Name: "ann", Password: true, PasswordCreator: admin.Creator{Password: true, ReplacedSource: "old"},
		Keys: []admin.UserKeyState{
			{AccessKey: "A", Enabled: true, Creator: admin.Creator{AccessKey: "old", Replaced: true, ReplacedSource: "old"}},
			{AccessKey: "B", Enabled: true, Creator: admin.Creator{AccessKey: "A", ReplacedSource: "old"}},
			{AccessKey: "C", Creator: admin.Creator{AccessKey: "A", ReplacedSource: "old"}},
		}})
	if table.end(); !strings.Contains(out.String(), "that still work: 3.") || !strings.Contains(out.String(), "A (from the replaced old)") {
		t.Errorf("got %s, want the password and both enabled keys to count", &out)
	}
}

func TestUserGetsEveryNamedBucketOrNothing(t *testing.T) {
	store, s := " -d "+startLiveStore(t).dir, newSession(t)
	for _, bucket := range []string{"photos", "thumbs", "other"} {
		s.want(ExitOK, "bucket create "+bucket+store, "")
	}
	const create = "user create app --read-write --prefix in/ --bucket photos --bucket "
	s.want(ExitFailed, create+"absent"+store, `"absent" does not exist`)
	many := ""
	for i := range 40 {
		many += fmt.Sprint(",bucket-", i)
	}
	s.want(ExitFailed, create+"thumbs"+many+store, "name fewer")
	s.want(ExitOK, create+"thumbs"+store, "")
	for key, want := range map[string]bool{"photos/in/a": true, "thumbs/in/a": true, "thumbs/out/a": false, "other/in/a": false} {
		s.want(ExitOK, "auth explain --json --as app s3:PutObject "+key+store, fmt.Sprintf(`"allowed":%t`, want))
	}
}
