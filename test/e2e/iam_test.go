//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// awsAccess is aws-cli with the keys of one user or session.
type awsAccess struct {
	*testing.T
	cli func() string // another version each time
	dir string
	e   endpoint
	env []string
}

func (a *awsAccess) as(access, secret, token string) *awsAccess {
	e := a.e
	e.access, e.secret = access, secret
	env := e.env()
	if token != "" {
		env = append(env, "AWS_SESSION_TOKEN="+token)
	}
	return &awsAccess{a.T, a.cli, a.dir, e, env}
}

// here names the server: older versions don't look for it in the environment, and would ask AWS.
func (a *awsAccess) here(args []string) []string {
	return append([]string{"--endpoint-url", a.e.url(), "--output", "json"}, args...)
}

// does runs a command and reads its answer.
func (a *awsAccess) does(into any, args ...string) {
	a.Helper()
	out := command(a.T, a.env, a.dir, a.cli(), a.here(args)...)
	if into == nil {
		return
	}
	if err := json.Unmarshal([]byte(out), into); err != nil {
		a.Fatalf("%s: %v\n%s", args, err, out)
	}
}

// refused runs a command that must fail with a code, and answers what it said.
func (a *awsAccess) refused(code string, args ...string) string {
	a.Helper()
	// The shell turns the failure into a success, and a success into a failure.
	out := command(a.T, a.env, a.dir, "sh", append([]string{"-c", `! "$@" 2>&1`, "sh", a.cli()}, a.here(args)...)...)
	if !strings.Contains(out, code) {
		a.Errorf("%s: want %s\n%s", args, code, out)
	}
	return out
}

type keyAnswer struct {
	AccessKey struct{ AccessKeyId, SecretAccessKey string }
}

type sessionAnswer struct {
	Credentials     struct{ AccessKeyId, SecretAccessKey, SessionToken, Expiration string }
	AssumedRoleUser struct{ Arn string }
}

// TestUsersAndSessions is how a team gets keys of its own: a user with a policy, a role to act as for a while, and the
// end of both.
func TestUsersAndSessions(t *testing.T) {
	t.Parallel()
	p := start(t)
	root := (&awsAccess{T: t, cli: awsInTurn(t), dir: t.TempDir(), e: p.endpoint}).as(p.access, p.secret, "")
	if err := os.WriteFile(filepath.Join(root.dir, "file"), []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	var who struct{ Account, Arn string }
	root.does(&who, "sts", "get-caller-identity")
	if who.Arn != "arn:aws:iam::"+who.Account+":root" {
		t.Errorf("root is %+v", who)
	}
	root.does(nil, "s3api", "create-bucket", "--bucket", "shared")
	root.does(nil, "s3api", "put-object", "--bucket", "shared", "--key", "docs/a", "--body", "file")
	root.does(nil, "iam", "create-user", "--user-name", "ann")
	var key keyAnswer
	root.does(&key, "iam", "create-access-key", "--user-name", "ann")
	ann := root.as(key.AccessKey.AccessKeyId, key.AccessKey.SecretAccessKey, "")
	read := []string{"s3api", "get-object", "--bucket", "shared", "--key", "docs/a", "got"}
	ann.refused("AccessDenied", read...)
	root.does(nil, "iam", "put-user-policy", "--user-name", "ann", "--policy-name", "reads", "--policy-document",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::shared/docs/*"},{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}]}`)
	ann.does(nil, read...)
	write := []string{"s3api", "put-object", "--bucket", "shared", "--key", "docs/b", "--body", "file"}
	ann.refused("AccessDenied", write...)
	ann.refused("AccessDenied", "iam", "create-user", "--user-name", "bob")
	ann.does(&who, "sts", "get-caller-identity")
	if who.Arn != "arn:aws:iam::"+who.Account+":user/ann" {
		t.Errorf("ann is %+v", who)
	}

	var role struct{ Role struct{ Arn string } }
	root.does(&role, "iam", "create-role", "--role-name", "writer", "--assume-role-policy-document",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"`+who.Arn+`"},"Action":"sts:AssumeRole"}}`)
	root.does(nil, "iam", "put-role-policy", "--role-name", "writer", "--policy-name", "writes", "--policy-document",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["s3:PutObject","s3:GetObject"],"Resource":"arn:aws:s3:::shared/*"}}`)
	var s sessionAnswer
	ann.does(&s, "sts", "assume-role", "--role-arn", role.Role.Arn, "--role-session-name", "today", "--policy",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"*"}}`)
	writer := root.as(s.Credentials.AccessKeyId, s.Credentials.SecretAccessKey, s.Credentials.SessionToken)
	writer.does(nil, write...)
	writer.refused("AccessDenied", read...) // the session was limited to writing
	writer.does(&who, "sts", "get-caller-identity")
	if who.Arn != s.AssumedRoleUser.Arn || !strings.HasSuffix(who.Arn, ":assumed-role/writer/today") {
		t.Errorf("the session is %+v, and was told %+v", who, s.AssumedRoleUser)
	}
	bin, err := p.bin()
	if err != nil {
		t.Fatal(err)
	}
	explained := command(t, p.env(), root.dir, bin, "auth", "explain", "--as", "ann", "s3:PutObject", "shared/docs/b", "--admin", p.admin, "--data-dir", p.data)
	if !strings.HasPrefix(explained, "DENIED: arn:aws:iam::") || !strings.Contains(explained, "s3:PutObject") {
		t.Error(explained)
	}
	boto(t, p, s)

	root.does(nil, "iam", "delete-role-policy", "--role-name", "writer", "--policy-name", "writes")
	writer.refused("AccessDenied", write...)
	root.does(nil, "iam", "delete-role", "--role-name", "writer")
	writer.refused("InvalidToken", write...)
	root.does(nil, "iam", "update-access-key", "--user-name", "ann", "--access-key-id", key.AccessKey.AccessKeyId, "--status", "Inactive")
	ann.refused("InvalidAccessKeyId", read...)
	root.does(nil, "iam", "delete-access-key", "--user-name", "ann", "--access-key-id", key.AccessKey.AccessKeyId)
	root.does(nil, "iam", "delete-user-policy", "--user-name", "ann", "--policy-name", "reads")
	root.does(nil, "iam", "delete-user", "--user-name", "ann")
	root.does(nil, "s3", "rb", "--force", "s3://shared")
}

// boto asks STS by boto3, as the session and as the account.
func boto(t *testing.T, p *process, s sessionAnswer) {
	const script = `import boto3, functools, os, sys
client = functools.partial(boto3.client, endpoint_url=os.environ["AWS_ENDPOINT_URL"])
s = client("sts")
print(s.get_caller_identity()["Arn"])
t = s.get_session_token(DurationSeconds=900)["Credentials"]
c = client("sts", aws_access_key_id=t["AccessKeyId"], aws_secret_access_key=t["SecretAccessKey"], aws_session_token=t["SessionToken"])
print(c.get_caller_identity()["Arn"])
b = client("s3", aws_access_key_id=sys.argv[1], aws_secret_access_key=sys.argv[2], aws_session_token=sys.argv[3])
b.put_object(Bucket="shared", Key="boto", Body=b"x")
link = b.generate_presigned_url("put_object", {"Bucket": "shared", "Key": "by-link"})
import urllib.request
print(urllib.request.urlopen(urllib.request.Request(link, data=b"y", method="PUT", headers={"Content-Type": ""})).status)
`
	out := strings.Fields(command(t, p.env(), t.TempDir(), pythonWithBoto3(t), "-c", script, s.Credentials.AccessKeyId, s.Credentials.SecretAccessKey, s.Credentials.SessionToken))
	if len(out) != 3 || !strings.HasSuffix(out[0], ":root") || out[1] != out[0] || out[2] != "200" {
		t.Errorf("boto3: %q", out)
	}
}
