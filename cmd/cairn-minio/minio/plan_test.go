package minio

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cairn/cmd/cairn-minio/cmdline"
)

// planFor returns the plan in a directory that ROOT stands for.
// A file is "PATH" or "PATH=CONTENT", a directory "PATH/".
func planFor(t *testing.T, args, environ string, files []string) (*plan, string, error) {
	t.Helper()
	root := t.TempDir()
	words := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "ROOT/", root+"/")) }
	for _, file := range files {
		path, content, _ := strings.Cut(file, "=")
		dir, name := filepath.Split(root + "/" + path)
		err := os.MkdirAll(dir, 0o700)
		if err == nil && name != "" {
			err = os.WriteFile(dir+name, []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	line, err := cmdline.Parse(words(args), flags)
	if err != nil {
		return nil, root, err
	}
	p, err := newPlan(line, words(environ), root)
	return p, root, err
}

func TestMinIOSettingsAreTranslated(t *testing.T) {
	const local = "server ROOT/d --address 127.0.0.1:0 "
	for _, c := range []struct {
		args, environ string
		files         []string
		want          string // variables without CAIRN_
	}{
		{local, "", nil, "DATA_DIR=ROOT/d/.cairn COMPAT=minio ROOT_ACCESS_KEY=minioadmin ROOT_SECRET_KEY=minioadmin"},
		{"", "MINIO_BROWSER=off", nil, "DATA_DIR=ROOT/data/.cairn LISTEN=:9000 CONSOLE_LISTEN=off"},
		{"", "MINIO_API_PORT_NUMBER=1 MINIO_CONSOLE_PORT_NUMBER=2", []string{"bitnami/"}, "DATA_DIR=ROOT/bitnami/minio/data/.cairn LISTEN=:1 CONSOLE_LISTEN=:2"},
		{"-address=:3 server --console-address :4 ROOT/d", "MINIO_ADDRESS=:5 MINIO_VOLUMES=/other", nil, "LISTEN=:3 CONSOLE_LISTEN=:4 DATA_DIR=ROOT/d/.cairn"},
		{"server --address :9001 ROOT/d", "", nil, "CONSOLE_LISTEN=off"},
		{local, "MINIO_ACCESS_KEY=old MINIO_SECRET_KEY=s1", nil, "ROOT_ACCESS_KEY=old ROOT_SECRET_KEY=s1"},
		{local, "MINIO_ACCESS_KEY=old MINIO_SECRET_KEY=s1 MINIO_ROOT_USER=new MINIO_ROOT_PASSWORD=s2", nil, "ROOT_ACCESS_KEY=new ROOT_SECRET_KEY=s2"},
		{local, "MINIO_ROOT_USER_FILE=u MINIO_ROOT_PASSWORD_FILE=ROOT/p", []string{"run/secrets/u=ann\n", "p=\uFEFFs3\r\n"}, "ROOT_ACCESS_KEY=ann ROOT_SECRET_KEY=s3"},
		{local, "", []string{"run/secrets/access_key=bob", "run/secrets/secret_key=s4"}, "ROOT_ACCESS_KEY=bob ROOT_SECRET_KEY=s4"},
		{local, "MINIO_CONFIG_ENV_FILE=ROOT/e", []string{"e=# x\r\nexport MINIO_SITE_REGION='eu'\r\n"}, "REGION=eu"},
		{local, "MINIO_REGION=eu CAIRN_REGION=own MINIO_DOMAIN=a,b MINIO_API_CORS_ALLOW_ORIGIN=http://a", nil, "REGION=own DOMAINS=a,b COMPAT_CORS_ORIGINS=http://a"},
		{local + "-S ROOT/c", "", []string{"c/public.crt", "c/private.key"}, "TLS_CERT=ROOT/c/public.crt TLS_KEY=ROOT/c/private.key"},
		{local, "HOME=ROOT/h", []string{"h/.minio/certs/public.crt", "h/.minio/certs/private.key"}, "TLS_KEY=ROOT/h/.minio/certs/private.key"},
		{local, "", []string{"d/drives.json", "d/.minio.sys/"}, "DATA_DIR=ROOT/d"},
		{"server ROOT/d{09...10}", "MINIO_BROWSER=off", nil, "DRIVES=path=ROOT/d09/.cairn/zone-a/drive-1,zone=a;path=ROOT/d10/.cairn/zone-a/drive-1,zone=a"},
	} {
		p, root, err := planFor(t, c.args, c.environ, c.files)
		if err != nil {
			t.Errorf("%s %s: got %v, want the settings to be accepted", c.environ, c.args, err)
			continue
		}
		for want := range strings.FieldsSeq(strings.ReplaceAll(c.want, "ROOT/", root+"/")) {
			if !slices.Contains(p.environ(nil), "CAIRN_"+want) {
				t.Errorf("%s %s: no %s in %v", c.environ, c.args, want, p.settings)
			}
		}
		if admin := p.settings["CAIRN_ADMIN_LISTEN"]; !strings.HasPrefix(admin, "127.0.0.1:") {
			t.Errorf("%s %s: the admin API is on %q", c.environ, c.args, admin)
		}
	}
}

func TestUnusableSettingsAreRejectedWithTheirCause(t *testing.T) {
	const local = "server ROOT/d --address 127.0.0.1:0 "
	for _, c := range []struct {
		args, environ string
		files         []string
		want          string
	}{
		{"gateway s3", "", nil, "minio gateway is not supported"},
		{local + "--sftp=address=:22", "", nil, "flag --sftp is not supported"},
		{local + "--console-address", "", nil, "needs a value"},
		{"server http://node{1...4}/data", "", nil, "docs/start/cluster.md"},
		{"", "MINIO_DISTRIBUTED_NODES=a,b", nil, "docs/start/cluster.md"},
		{"server ROOT/d{1..4}", "", nil, "three dots"},
		{"server ROOT/d{4...1}", "", nil, "smaller number first"},
		{"server ROOT/d{1...999}/{1...999999}", "", nil, "too many directories"},
		{local, "", []string{"d/.minio.sys/"}, "contains data of MinIO"},
		{local + "ROOT/e", "", []string{"e/.minio.sys/"}, "contains data of MinIO"},
		{local, "MINIO_ROOT_PASSWORD=only-this", nil, "set both"},
		{local, "MINIO_ROOT_USER_FILE=ROOT/u MINIO_ROOT_PASSWORD_FILE=ROOT/p", nil, "MINIO_ROOT_USER_FILE"},
		{local, "MINIO_ROOT_USER_FILE=ROOT/u MINIO_ROOT_PASSWORD_FILE=ROOT/u", []string{"u"}, "empty"},
		{local, "", []string{"run/secrets/secret_key=s"}, "access_key"},
		{local, "", []string{"d/drives.json", "d/credentials.json"}, "default credentials would override"},
		{local, "CAIRN_CONFIG=ROOT/own.yaml", []string{"own.yaml"}, "default credentials would override"},
		{local, "MINIO_DEFAULT_BUCKETS=Photos", nil, "invalid bucket name"},
		{local, "MINIO_DEFAULT_BUCKETS=photos:readable", nil, "unknown permission"},
		{local + "-S ROOT/c", "", []string{"c/public.crt"}, "TLS needs both"},
		{local, "MINIO_SCHEME=https", nil, "put public.crt"},
	} {
		if _, _, err := planFor(t, c.args, c.environ, c.files); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: %v, want %q", c.environ, c.args, err, c.want)
		}
	}
}

func TestVariablesWithoutEffectAreListed(t *testing.T) {
	p, _, err := planFor(t, "server ROOT/d", "MINIO_BROWSER=off MINIO_UPDATE=off MINIO_KMS_SECRET_KEY=k MINIO_EMPTY= "+
		"MINIO_DOMAIN=http://s3:9000 MINIO_PORT=tcp://x MINIO_PORT_9000_TCP_ADDR=x MINIO_SERVICE_HOST=x OTHER=x", nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := p.vars.unused(); !slices.Equal(got, []string{"MINIO_DOMAIN", "MINIO_KMS_SECRET_KEY", "MINIO_UPDATE"}) {
		t.Errorf("the unread variables are %q, want MINIO_DOMAIN, MINIO_KMS_SECRET_KEY and MINIO_UPDATE", got)
	}
}

func TestMissingVolumeIsNotCreated(t *testing.T) {
	for file, want := range map[string]bool{"d1/": true, "d1/.cairn/drives.json": false, "d3/.cairn/zone-a/drive-1/drive.json": false} {
		p, root, err := planFor(t, "server ROOT/d{1...3}", "MINIO_BROWSER=off", []string{file})
		if err == nil {
			err = p.createDrives()
		}
		if got := exists(filepath.Join(root, "d2", ".cairn", "zone-a", "drive-1")); err != nil || got != want {
			t.Errorf("with %s: drive created: %v, %v", file, got, err)
		}
	}
}

func TestOnlyAnEmptyVolumeOfAnExistingStoreGetsItsDrive(t *testing.T) {
	for file, want := range map[string]bool{"d2/": true, "d2/lost+found/": true, "d2/holiday.jpg": false} {
		p, root, err := planFor(t, "server ROOT/d{1...2}", "MINIO_BROWSER=off", []string{"d1/.cairn/drives.json", file})
		if err == nil {
			err = p.createDrives()
		}
		if got := exists(filepath.Join(root, "d2", driveDir)); err != nil || got != want {
			t.Errorf("with %s: drive created: %v, %v", file, got, err)
		}
	}
}

func TestNotifyVariablesDefineTargets(t *testing.T) {
	for _, c := range []struct{ kind, variables, want string }{
		{"WEBHOOK", "ENDPOINT=http://h/a?b AUTH_TOKEN=hidden",
			"--secret=authorization=env:TARGET_AUTHORIZATION --secret=url=env:TARGET_URL -- a_b webhook TARGET_AUTHORIZATION=Bearer hidden"},
		{"KAFKA", "BROKERS=h:1 TOPIC=t SASL=on SASL_MECHANISM=sha512 SASL_USERNAME=u SASL_PASSWORD=hidden", "--set=sasl=SCRAM-SHA-512"},
		{"NATS", "ADDRESS=h:1 SUBJECT=s TOKEN=hidden TLS=on", "--set=subject=s --set=tls=true --secret=token"},
		{"REDIS", "ADDRESS=h:1 KEY=k PASSWORD=hidden", "--set=stream=k"},
		{"AMQP", "URL=amqps://u:hidden@h/v EXCHANGE=e", "--set=tls=true --set=user=u --set=vhost=v"},
		{"MQTT", "BROKER=tcp://h TOPIC=t", "--set=address=h:1883 --set=topic=t"},
		{"POSTGRES", "CONNECTION_STRING=postgres://u:hidden@h/d?sslmode=disable TABLE=t", "--set=table=t --set=user=u"},
		{"POSTGRES", "CONNECTION_STRING=host=h+dbname=d+user=u+password='hidden+2'+sslmode=verify-full TABLE=t",
			"--set=tls=true --set=user=u -- a_b postgres TARGET_PASSWORD=hidden 2"},
	} {
		p := &plan{vars: variables{values: map[string]string{}, read: map[string]bool{}}}
		for variable := range strings.FieldsSeq("ENABLE=on " + c.variables) {
			name, value, _ := strings.Cut(variable, "=")
			p.vars.values["MINIO_NOTIFY_"+c.kind+"_"+name+"_a_b"] = strings.ReplaceAll(value, "+", " ")
		}
		p.findTargets()
		cmd := p.targets[0].command(t.Context(), "cairn", nil)
		args := strings.Join(cmd.Args, " ")
		if got := args + " " + strings.Join(cmd.Env, " "); !strings.Contains(got, c.want) || strings.Contains(args, "hidden") {
			t.Errorf("%s: got %s, want %s, and no secret among the arguments", c.kind, got, c.want)
		}
		if p.targets[0].problem != nil || len(p.vars.unused()) > 0 {
			t.Errorf("%s: got %v and the unused variables %q, want neither", c.kind, p.targets[0].problem, p.vars.unused())
		}
	}
}

func TestUnusableTargetsAreReported(t *testing.T) {
	for variables, want := range map[string]string{
		"MINIO_NOTIFY_MYSQL_ENABLE=on":                                  "no targets of this kind",
		"MINIO_NOTIFY_WEBHOOK_ENABLE=on MINIO_NOTIFY_REDIS_ENABLE=on":   "same name",
		"MINIO_NOTIFY_MQTT_ENABLE=on MINIO_NOTIFY_MQTT_BROKER=ws://h:1": "schemes",
	} {
		p, _, err := planFor(t, "server ROOT/d", "MINIO_BROWSER=off MINIO_NOTIFY_NSQ_ENABLE=off "+variables, nil)
		if err != nil || len(p.targets) != strings.Count(variables, "=on") {
			t.Fatalf("%s: got %v, want a start with the enabled targets", variables, err)
		}
		for _, target := range p.targets {
			if target.name != "_" || target.problem == nil || !strings.Contains(target.problem.Error(), want) {
				t.Errorf("%s: got %+v, want the name _ and the problem %q", variables, target, want)
			}
		}
	}
}
