package server_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/servertest"
)

// running is a complete server with its own ports and the accounts root and ann.
type running struct {
	*testing.T
	s3     string
	admin  *admin.Client
	server *servertest.Server
}

func run(t *testing.T, change ...func(*config.Config)) *running {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.Reserve = "/data", "127.0.0.1:0", "127.0.0.1:0", 1
	cfg.RootAccessKey, cfg.RootSecretKey = "ROOTKEY", "root-secret-key"
	cfg.Accounts = []config.Account{{Name: "ann", ID: config.AccountID("ann"), AccessKey: "ANNKEY", SecretKey: "ann-secret-key"}}
	for _, fn := range change {
		fn(&cfg)
	}
	started := servertest.Start(t, cfg, server.Env{FS: memfs.New(), Logger: slog.New(slog.DiscardHandler)})
	at, adminAt := started.WaitForAddrs()
	client := &admin.Client{Base: "http://" + adminAt.String(), AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}
	return &running{t, "http://" + at.String(), client, started}
}

func (r *running) as(key, secret string) *s3.Client {
	return sdktest.NewClient(r.s3, key, secret)
}

// put writes an object and returns the error code.
func put(ctx context.Context, c *s3.Client, bucket, key string) string {
	_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader("x")})
	return code(err)
}

func get(ctx context.Context, c *s3.Client, bucket, key string) string {
	out, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err == nil {
		_, err = io.Copy(io.Discard, out.Body)
	}
	return code(err)
}

func code(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// TestUsers: keys that are created without knowledge of IAM have the intended permissions until they are removed.
func TestUsers(t *testing.T) {
	r, ctx := run(t), t.Context()
	want := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	root, ann := r.as("ROOTKEY", "root-secret-key"), r.as("ANNKEY", "ann-secret-key")
	for bucket, owner := range map[string]*s3.Client{"photos": root, "notes": ann} {
		if _, err := owner.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(bucket)}); err != nil {
			t.Fatal(err)
		}
	}
	refused := func(err error, status int, text string) {
		t.Helper()
		var e *admin.RefusedError
		if !errors.As(err, &e) || e.Status != status || !strings.Contains(e.Text, text) {
			t.Errorf("%v, want %d with %q", err, status, text)
		}
	}
	k, err := admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "backup", Bucket: "photos", Prefix: "in/", Write: true})
	if err != nil {
		t.Fatal(err)
	}
	backup := r.as(k.AccessKey, k.SecretKey)
	want("write", put(ctx, backup, "photos", "in/a"), "")
	want("read", get(ctx, backup, "photos", "in/a"), "")
	want("beside", put(ctx, backup, "photos", "out/a"), "AccessDenied")
	want("elsewhere", put(ctx, backup, "notes", "in/a"), "AccessDenied")

	// The bucket belongs to another account, and so does the user who is allowed to read it.
	v, err := admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "viewer", Bucket: "notes"})
	if err != nil {
		t.Fatal(err)
	}
	want("ann writes", put(ctx, ann, "notes", "a"), "")
	viewer := r.as(v.AccessKey, v.SecretKey)
	want("view", get(ctx, viewer, "notes", "a"), "")
	want("only view", put(ctx, viewer, "notes", "a"), "AccessDenied")

	_, err = admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "Viewer", Bucket: "photos"})
	refused(err, 409, "there is a user of this name already")
	_, err = admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "x", Bucket: "none"})
	refused(err, 404, "does not exist: create it first")
	_, err = admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "a b", Bucket: "photos"})
	refused(err, 400, "alphanumeric")
	_, err = admin.AddUser.Call(ctx, r.admin, &admin.UserSpec{Name: "x", Bucket: "photos", Prefix: "a\nb"})
	refused(err, 400, "control")

	for range 2 { // the second one replaces the first
		if p, err := admin.ResetUserPassword.Call(ctx, r.admin, "backup"); err != nil || len(p.Password) < 16 {
			t.Error(p, err)
		}
	}
	_, err = admin.ResetUserPassword.Call(ctx, r.admin, "nobody")
	refused(err, 404, "no such user")
	second, err := admin.CreateUserKey.Call(ctx, r.admin, "backup")
	if err != nil {
		t.Fatal(err)
	}
	_, err = admin.CreateUserKey.Call(ctx, r.admin, "backup")
	refused(err, 409, "remove the old one")
	if err := admin.DisableUser.Call(ctx, r.admin, admin.UserSelector{Name: "backup", AccessKey: k.AccessKey}); err != nil {
		t.Fatal(err)
	}
	want("the disabled key", get(ctx, backup, "photos", "in/a"), "InvalidAccessKeyId")
	want("the other", get(ctx, r.as(second.AccessKey, second.SecretKey), "photos", "in/a"), "")
	refused(admin.DisableUser.Call(ctx, r.admin, admin.UserSelector{Name: "viewer", AccessKey: k.AccessKey}), 404, "has no key")

	var names []string
	if err := admin.ListUsers.Call(ctx, r.admin, admin.None{}, func(u *admin.User) error { names = append(names, u.Account+"/"+u.Name); return nil }); err != nil {
		t.Fatal(err)
	}
	want("list", strings.Join(names, " "), "root/backup ann/viewer")
	u, err := admin.GetUser.Call(ctx, r.admin, "backup")
	if err != nil || len(u.Keys) != 2 || u.Keys[0].Enabled || !u.Keys[1].Enabled || u.Keys[1].Used == nil || u.Policies["bucket-photos"] != k.Policy {
		t.Errorf("%+v, %v", u, err)
	}
	for _, name := range []string{"backup", "viewer"} {
		if err := admin.RemoveUser.Call(ctx, r.admin, admin.UserSelector{Name: name}); err != nil {
			t.Error(err)
		}
		refused(admin.RemoveUser.Call(ctx, r.admin, admin.UserSelector{Name: name}), 404, "no such user")
	}
	want("after the end", get(ctx, viewer, "notes", "a"), "InvalidAccessKeyId")
}

func TestCreatedUserHasThePermissionsOfAwsS3Cp(t *testing.T) {
	l := newLab(t)
	k, err := admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: "copier", Bucket: "team", Write: true})
	l.must(nil, err)
	l.keys["copier"] = [2]string{k.AccessKey, k.SecretKey}
	l.wants(200, "copier", "PUT", "/team/a", map[string]string{"x-amz-server-side-encryption": "aws:kms"})
	for _, query := range []string{"", "?annotation", "?annotation&versionId=null"} {
		l.wants(200, "copier", "GET", "/team/a"+query, nil)
	}
	l.must(admin.CreateKey.Call(t.Context(), l.admin, &admin.KeySpec{Alias: "payroll"}))
	l.wants(403, "copier", "PUT", "/team/b",
		map[string]string{"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "alias/payroll"})
}
