//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/test/testkit/ports"
	"cairn/test/testkit/tier"
)

// container is a directory with the image's commands, and the environment to run them in.
type container struct {
	t       *testing.T
	dir     string
	environ []string
}

func newContainer(t *testing.T) *container {
	c := &container{t: t, dir: t.TempDir()}
	bin := filepath.Join(c.dir, "bin") + "/"
	build := exec.Command("go", "build", "-ldflags=-w", "-o", bin, ".", "../cairn")
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build the image's programs: %v\n%s", err, out)
	}
	for _, name := range []string{"minio", "mc", "curl", "docker-entrypoint.sh"} {
		if err := os.Symlink("cairn-minio", bin+name); err != nil {
			t.Fatal(err)
		}
	}
	c.environ = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "CAIRN_CONFIG=" + filepath.Join(c.dir, "cairn-minio.yaml"),
		"S3=" + ports.Reserve(t), "CONSOLE=" + ports.Reserve(t), "CLOSED=" + ports.Reserve(t), "MINIO_ROOT_USER=tester", `MINIO_ROOT_PASSWORD=p@ss"w/rd\#1`}
	return c
}

func (c *container) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = c.dir, c.environ, time.Second
	return cmd
}

// step is a line of a script with its exit code, and a pattern for its output.
type step struct {
	script string
	code   int
	output string
}

func (c *container) run(steps ...step) {
	c.t.Helper()
	for _, s := range steps {
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
		cmd := c.command(ctx, s.script)
		out, err := cmd.CombinedOutput()
		cancel()
		if cmd.ProcessState.ExitCode() != s.code || !regexp.MustCompile(s.output).Match(out) {
			c.t.Errorf("%s: %v, want exit code %d and %q:\n%s", s.script, err, s.code, s.output, out)
		}
	}
}

// start runs a server until stop, which returns its log and its result.
func (c *container) start(script string) (stop func() (string, error)) {
	ctx, cancel := context.WithCancel(c.t.Context())
	cmd := c.command(ctx, script)
	var log strings.Builder
	cmd.Stderr, cmd.WaitDelay = &log, time.Minute
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	stop = func() (string, error) {
		cancel()
		if err := cmd.Wait(); !errors.Is(err, context.Canceled) { // the result of exit code 0
			return log.String(), fmt.Errorf("the server ended with %w", err)
		}
		return log.String(), nil
	}
	c.t.Cleanup(func() {
		if log, _ := stop(); c.t.Failed() {
			c.t.Log(log)
		}
	})
	return stop
}

const (
	server = `exec docker-entrypoint.sh server data --address $S3 --console-address $CONSOLE`
	// hook defines an event target. Its receiver does not run yet, as is usual during an init script.
	hook = `export MINIO_NOTIFY_WEBHOOK_ENABLE_hook=on MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook=http://$CLOSED/ ` +
		`MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_hook='p@ss' MINIO_NOTIFY_WEBHOOK_QUEUE_DIR_hook=$HOME/queue; `
	wait = `curl -sf --retry 1000 --retry-delay 0.1 --retry-all-errors $S3/minio/health/cluster`
)

// TestImageCommandsWorkAsProcesses runs the image's commands as real processes. test/release/dropin does the same in
// containers.
func TestImageCommandsWorkAsProcesses(t *testing.T) {
	tier.Integration(t)
	c := newContainer(t)
	c.run(
		step{`mkdir -p old/.minio.sys old/photos; minio server old`, 1, "contains data of MinIO"},
		step{`ls -A old`, 0, `^\.minio\.sys\nphotos\n$`},
		step{`MINIO_DEFAULT_BUCKETS=abc MINIO_ROOT_PASSWORD=short minio server short --address $S3 --console-address $CONSOLE`, 1, "8 to 128"},
		step{`docker-entrypoint.sh sh -c 'exit 7'`, 7, ""},
		step{`docker-entrypoint.sh nothing`, 127, "not a program in this image"},
		step{`docker-entrypoint.sh --version`, 0, "^cairn "},
		step{`mkdir -p data/from-directory data/with-files data/127.0.0.1; echo x >data/with-files/x`, 0, ""},
	)
	stop := c.start(`export MINIO_DEFAULT_BUCKETS=open:download,closed MINIO_NOTIFY_NSQ_ENABLE_q=on; ` + hook + server)
	c.run(
		step{wait, 0, ""},
		step{`mc ls local | cut -d']' -f2 | xargs`, 0, "^0B closed/ 0B from-directory/ 0B open/\n$"},
		step{`docker-entrypoint.sh --json ready local`, 0, `"healthy":true`},
		step{`cairn status`, 0, ""},
		step{`curl -fsS $CONSOLE`, 0, "<html"},
		step{`curl -s $CONSOLE/metrics | grep cairn_`, 1, ""},
		step{`curl -fsSo/dev/null -w '%{http_code}' $S3/open`, 0, "^200$"},
		step{`curl -sf $S3/closed`, 22, "^$"},
		step{`curl -sI $S3/closed`, 0, "^HTTP/1.1 403"},
		step{`curl $CLOSED`, 7, "refused"},
		step{`curl --data x $S3`, 2, "--data is not supported"},
		step{`mc anonymous set none local/open`, 0, "private"},
	)
	c.run(commonSteps()...)
	c.run(ownSteps()...)
	c.run(settingSteps()...)
	c.run(adminSteps()...)
	const unknownElement = `{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*","Colour":1}]}`
	c.run(step{`echo '` + unknownElement + `' >q.json && mc admin policy create s odd q.json 2>&1`, 0, "allows less than at MinIO.*Colour"})
	log, err := stop()
	if !regexp.MustCompile(`event target not defined.*MINIO_NOTIFY_NSQ_ENABLE_q`).MatchString(log) {
		t.Errorf("want the log to report the target of an unsupported kind:\n%s", log)
	}
	if err != nil || !strings.Contains(log, "with-files") || strings.Contains(log, "p@ss") {
		t.Errorf("got %v, want a clean stop and a log with the user but not the password:\n%s", err, log)
	}
	c.start(`export MINIO_DEFAULT_BUCKETS=open:download,later; ` + server)
	c.run(
		step{wait, 0, ""},
		step{`mc stat local/later && mc cat local/one/a.txt`, 0, "alpha"},
		step{`curl -sf $S3/open`, 22, ""}, // a restart does not publish it again
	)
}

// TestEitherOfTwoVolumesIsReplacedWithOneCommand empties the first volume, and after the repair the second one.
func TestEitherOfTwoVolumesIsReplacedWithOneCommand(t *testing.T) {
	tier.Integration(t)
	const server = `export MINIO_DEFAULT_BUCKETS=photos; exec minio server 'data{1...2}' --address $S3 --console-address $CONSOLE`
	// The status promises nothing, because the volumes are on one disk.
	redundant := step{`until cairn status | tr -d '\n' | grep -q '2 of 2 up.* healthy' && ` +
		`! cairn status --json | grep -q '"voters": *1' && ` +
		`ls data1/.cairn/*/*/keys.share data2/.cairn/*/*/keys.share; do sleep 1; done`, 0, ""}
	c := newContainer(t)
	stop := c.start(server)
	c.run(step{wait, 0, ""}, step{`head -c 300000 /dev/urandom >photo && mc cp photo local/photos`, 0, ""}, redundant)
	for _, volume := range []string{"data1", "data2"} {
		if log, err := stop(); err != nil {
			t.Fatalf("%v:\n%s", err, log)
		}
		c.run(step{`rm -r ` + volume + ` && mkdir ` + volume, 0, ""})
		stop = c.start(server)
		c.run(
			step{`until command=$(cairn health 2>&1 | sed -n "s/.*that drive, run '\(.*\)'.*/\1/p" | grep .); do sleep 1; done
				eval "$command --yes"`, 0, "done: "},
			redundant,
			step{`mc cat local/photos/photo | cmp - photo`, 0, ""},
		)
	}
}

// commonSteps have the same results with the original programs: see TestOriginalMinIOAndMCGiveTheExpectedResults.
func commonSteps() []step {
	return []step{
		{`mkdir -p src/sub; echo alpha >src/a.txt; echo beta >'src/sub/b +%ü.txt'`, 0, ""},
		{`mc alias set s http://$S3 tester wrong-secret`, 1, "signature"},
		{`mc alias set s http://$S3 tester "$MINIO_ROOT_PASSWORD"`, 0, ""},
		{`mc alias set unchecked http://$CLOSED tester any-secret --api S3v4 && mc alias rm unchecked`, 0, ""},
		{`mc ready s && mc ping -c 1 s`, 0, ""},
		{`mc mb s/one s/two/`, 0, ""},
		{`mc mb s/one`, 1, "already own it"},
		{`mc -q mb s/one -p`, 0, ""},
		{`mc mb s/UPPER`, 1, ""},
		{`mc mb s/`, 1, ""},
		{`mc ls s/none`, 1, "not exist"},
		{`mc ls s/one/none/`, 0, "^$"},
		{`mc stat s/none`, 1, ""},
		{`mc stat s/one/none`, 1, "not exist"},
		{`mc cp src s/one`, 1, "--recursive"},
		{`mc cp -r src s/one/t1 && mc cp -r src/ s/one/t2 && mc cp src/a.txt s/one && mc cp -r s/one/t2 s/two/`, 0, ""},
		{`mc find s/one`, 0, `^s/one/a.txt\ns/one/t1/src/a.txt\ns/one/t1/src/sub/b \+%ü.txt\ns/one/t2/a.txt\ns/one/t2/sub/b \+%ü.txt\n$`},
		{`mc ls s/two/t2`, 0, `^\[[-\d]+ [:\d]+ \S+\]     6B STANDARD a.txt\n\[.*\]     0B sub/\n$`},
		{`mc cp --attr 'Cache-Control=no-store;color=red' src/a.txt s/two/m.txt >/dev/null && mc stat --json s/two/m.txt`, 0, `no-store.*"text/plain".*"X-Amz-Meta-Color":"red"`},
		{`head -c 17000000 /dev/urandom >big && mc cp big s/two/ && mc cat s/two/big | cmp - big`, 0, ""},
		{`mc cp -r s/one/t2/ back && diff -r src back`, 0, ""},
		{`echo changed >src/a.txt; mc mirror src s/one/t2 && mc cat s/one/t2/a.txt`, 0, "(?s)--overwrite.*alpha"},
		{`echo x | mc pipe s/one/t2/extra && mc mirror --overwrite src s/one/t2 && mc cat s/one/t2/a.txt s/one/t2/extra`, 0, "changed\nx\n$"},
		{`mc mirror --remove missing s/one/t2`, 1, ""},
		{`mc mirror --remove --exclude 'ext*' src s/one/t2 && mc stat s/one/t2/extra`, 0, ""},
		{`mc mirror --remove src s/one/t2 >/dev/null && mc find s/one | wc -l`, 0, `^ *5\n$`},
		{`mc mirror src s/none`, 1, ""},
		{`mc rm s/one/none`, 1, "not exist"},
		{`mc rm -r s/one/t1`, 1, "--force"},
		{`mc rm -r --force s/one/t1/ >/dev/null && mc find s/one | wc -l`, 0, `^ *3\n$`},
		{`mc anonymous set download s/one/t2 && curl -sf $S3/one/t2/a.txt`, 0, "changed"},
		{`curl -sf $S3/one/a.txt || curl -sf $S3/one || curl -sf -X PUT $S3/one/t2/new`, 22, ""},
		{`mc anonymous get s/one`, 0, "custom"},
		{`mc anonymous set public s/one && curl -sf -X PUT $S3/one/new && mc anonymous get s/one`, 0, "public"},
		{`mc anonymous set none s/one && curl -sf $S3/one/t2/a.txt`, 0, "changed"},
		{`curl -sf $S3/one/a.txt`, 22, ""},
		{`mc anonymous set none s/one/t2 >/dev/null && curl -sf $S3/one/t2/a.txt`, 22, ""},
		{`mc version enable s/two && mc rm s/two/m.txt && mc ls --versions s/two/m.txt`, 0, "(?s)DEL m.txt.*PUT m.txt"},
		{`mkdir many && (cd many && seq -f '%g +' 1001 | tr '\n' '\0' | xargs -0 touch) && mc mirror many s/two/many >/dev/null && mc ls s/two/many/ | wc -l`, 0, `^ *1001\n$`},
		{`mc rb s/two`, 1, "--force"},
		{`mc rb --force s/two && mc rb --force s/two`, 0, ""},
		{`mc rb s/two`, 1, ""},
		{`mc mb -l s/lock && mc retention set --default governance 30d s/lock && mc retention info --default s/lock`, 0, "GOVERNANCE.*30"},
		{`mc cp src/a.txt s/lock && mc retention set governance 1y s/lock/a.txt`, 0, ""},
		{`mc rm --versions --force s/lock/a.txt`, 1, ""},
		{`mc retention set --default governance 30d s/one`, 1, ""},
		{`mc ilm rule add --expire-days 7 --prefix tmp/ s/one && mc ilm rule add --expire-days 19 --prefix log/ s/one && mc ilm rule ls s/one`, 0, "(?s)tmp/.*log/"},
		{`mc bogus`, 1, "bogus"},
		{`mc mb --bogus s/three`, 1, "bogus"},
	}
}

// settingSteps set, read, replace and remove each setting of a bucket, with the same results as the original programs.
func settingSteps() []step {
	const rules = `{"Rules":[{"ID":"a","Status":"Enabled","Filter":{"Prefix":"tmp/"},"Expiration":{"Days":3}},` +
		`{"id":"b","status":"Enabled","filter":{"and":{"prefix":"p","tags":[{"key":"k","value":"v"}]}},"expiration":{"days":4}}]}`
	const arn = " s/set arn:minio:sqs::hook:webhook "
	return []step{
		{`mc mb s/set && mc version info s/set && mc version enable s/set && mc version info s/set`, 0,
			"(?s)is un-versioned.*versioning is enabled"},
		{`mc ilm rule ls s/set`, 1, "not exist"},
		{`for i in 1 2; do echo '` + rules + `' | mc ilm import s/set; done; mc ilm rule export s/set | grep -o '"ID":"[^"]*"'`, 0,
			`\n"ID":"a"\n"ID":"b"\n$`},
		{`mc ilm export s/set >r.json && mc ilm rule import s/set <r.json && mc ilm export s/set | cmp - r.json`, 0, ""},
		{`mc ilm rule ls s/set`, 0, `│ b +│ Enabled +│ p +│ k=v +│ +4 `},
		{`mc ilm rule edit --id a --expire-days 6 --disable s/set && mc ilm rule ls s/set`, 0, `│ a +│ Disabled +│ tmp/ +│ - +│ +6 `},
		{`mc ilm rule add --noncurrent-expire-days 2 --size-gt 1KiB --tags 'x=y' s/set && mc ilm rule ls --json s/set`, 0,
			`"config":.*"ObjectSizeGreaterThan":1024`},
		{`mc ilm rule rm --id a s/set && mc ilm rule rm --id a s/set`, 1, "not found"},
		{`mc ilm rule rm --all s/set`, 1, "--force"},
		{`echo '{"Rules":[]}' | mc ilm import s/set`, 1, "rule"},
		{`mc ilm rule rm --all --force s/set && mc ilm rule export s/set`, 1, "not exist"},
		{`mc event add` + arn + `--event put --prefix a/ --suffix .jpg`, 0, ""},
		{`mc event add` + arn + `--event put --prefix a/ --suffix .jpg -p`, 0, ""},
		{`mc event add` + arn + `--event put --prefix a/ --suffix .jpg`, 1, "overlapping"},
		{`mc event add s/set arn:minio:sqs::absent:webhook --event put --prefix b/`, 1, "not exist"},
		{`mc event add` + arn + `--event delete >/dev/null && mc event ls s/set`, 0,
			`^arn:minio:sqs::hook:webhook +s3:ObjectCreated:\* +Filter: prefix="a/"suffix=".jpg"\n.*s3:ObjectRemoved:\* +Filter: \n$`},
		{`mc event rm` + arn + `--event delete >/dev/null && mc event ls s/set | wc -l`, 0, `^ *1\n$`},
		{`mc event rm s/set`, 1, "--force"},
		{`mc event rm s/set --force >/dev/null && mc event ls s/set`, 0, "^$"},
		{`mc tag set s/set 'a=b&c=d e' && mc tag list --json s/set`, 0, `"tagset":\{"a":"b","c":"d e"\}`},
		{`mc tag remove s/set && mc tag list s/set`, 1, "(?i)no tags"},
		{`mc quota set s/set --size 1gi && mc quota info s/set`, 0, "has hard quota of 1.0 GiB\n$"},
		{`mc quota clear s/set && mc quota info --json s/set | grep '"quota"'`, 1, ""},
		{`mc anonymous set download s/set/pub && mc anonymous get s/set/pub && mc anonymous list s/set`, 0,
			"Access permission for `s/set/pub` is `download`\nset/pub\\* => readonly\n$"},
		{`mc cp src/a.txt s/set/pub/ && mc cp src/a.txt s/set/ && mc anonymous links -r s/set | grep -c http`, 0, "\n1\n$"},
		{`mc retention info --default s/lock && mc retention info s/lock/a.txt`, 0,
			"(?s)'GOVERNANCE' is configured for 30DAYS.*Mode +: GOVERNANCE"},
		{`mc retention clear --default s/lock && mc retention info --default s/lock | grep GOVERNANCE`, 1, ""},
		{`mc legalhold set s/lock/a.txt && mc legalhold info --json s/lock/a.txt`, 0, `"legalhold":"ON"`},
		{`mc legalhold clear s/lock/a.txt && mc retention clear s/lock/a.txt && mc rm --versions --force s/lock/a.txt`, 0, ""},
	}
}

// adminSteps also have the same results with the original programs.
func adminSteps() []step {
	const policy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::one/*","arn:aws:s3:::one"]}]}`
	const asAnn = `MC_HOST_a=http://ann:anns-secret@$S3 mc cat a/one/a.txt`
	return []step{
		{`mc admin info s`, 0, ""},
		{`mc admin user info s ann`, 1, ""},
		{`mc admin user add s ann anns-secret && mc admin user ls s`, 0, "enabled +ann"},
		{asAnn, 1, ""},
		{`echo '` + policy + `' >p.json && mc admin policy create s own p.json && mc admin policy info s own && mc admin policy ls s`, 0, "(?s)s3:::one.*readwrite"},
		{`mc admin policy attach s own --user ann && mc admin policy attach s own --user ann && ` + asAnn, 0, "alpha"},
		{`mc admin policy attach s missing --user ann`, 1, ""},
		{`mc admin user svcacct add s ann --access-key ANNSKEY --secret-key second-secret && mc admin user svcacct info s ANNSKEY`, 0, "ann"},
		{`mc admin user svcacct ls s ann && MC_HOST_k=http://ANNSKEY:second-secret@$S3 mc cat k/one/a.txt`, 0, "(?s)ANNSKEY.*alpha"},
		{`mc admin user info s ann`, 0, "^AccessKey: ann\nStatus: enabled\nPolicyName: own\nMemberOf: \\[\\]\n"},
		{`mc admin user policy s ann && mc admin policy entities s --policy own`, 0, "(?s)s3:::one.*Policy: own\n +User Mappings:\n +ann"},
		{`mc admin user svcacct edit s ANNSKEY --secret-key third-secret --policy p.json && mc admin user svcacct info s ANNSKEY`, 0,
			"(?s)ParentUser: ann\nStatus: on.*Policy: embedded"},
		{`MC_HOST_k=http://ANNSKEY:third-secret@$S3 mc cat k/one/a.txt && mc admin user svcacct disable s ANNSKEY`, 0, "alpha"},
		{`MC_HOST_k=http://ANNSKEY:third-secret@$S3 mc cat k/one/a.txt`, 1, ""},
		{`mc admin user svcacct rm s ANNSKEY && mc admin policy detach s own --user ann`, 0, ""},
		{asAnn, 1, ""},
		{`mc admin group add s team ann && mc admin policy attach s own --group team && mc admin group info s team && mc admin group ls s && ` + asAnn, 0, "alpha"},
		{`mc admin group disable s team && mc admin group info s team`, 0, "Group: team\nStatus: disabled"},
		{`mc admin group enable s team && mc admin group info s team && ` + asAnn, 0, "(?s)Policy: own\nMembers: ann.*alpha"},
		{`mc admin user disable s ann`, 0, ""},
		{asAnn, 1, ""},
		{`mc admin group rm s team ann && mc admin group rm s team && mc admin user rm s ann && mc admin policy rm s own`, 0, ""},
	}
}

// ownSteps cover old spellings, and cases in which this mc is stricter.
func ownSteps() []step {
	return []step{
		{`mc config host add old http://$S3 tester "$MINIO_ROOT_PASSWORD" S3v4 && mc policy set download old/one && mc policy none old/one`, 0, "(?s)download.*private"},
		{`mc anonymous set download s/one/t2 && mc anonymous set download s/one && mc anonymous set none s/one && curl -sf $S3/one`, 22, ""},
		{`mc anonymous set none s/one/t2`, 0, "private"},
		{`mc anonymous get-json s/one`, 0, `^\{\}\n$`},
		{`mc encrypt set sse-s3 s/one`, 0, "Auto encryption 'sse-s3' is enabled"},
		{`mc encrypt clear s/one`, 0, ""},
		{`echo '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>' |
			mc cors set s/one - && mc cors get s/one && mc cors remove s/one && mc cors get s/one`, 0, "(?s)AllowedOrigin.*No bucket CORS"},
		{`mc event add s/one arn:minio:sqs::hook:webhook --event put,get`, 1, `no events of the kind "get"`},
		{`mc event add s/one arn:minio:sqs::hook:webhook --prefix none/`, 0, "none for reads"},
		{`echo '{"Rules":[{"Status":"Enabled","Fitler":{"Prefix":"a"},"Expiration":{"Days":1}}]}' | mc ilm import s/one`, 1, `no field "Fitler"`},
		{`mc mb typo/bucket`, 1, `unknown alias "typo"`},
		{`mc cp src/a.txt typo/bucket/`, 1, `unknown alias "typo"`},
		{`mc rm -r --force src`, 1, "unknown alias"},
		{`mc rm -r --force s//prefix`, 1, "name is empty"},
		{`mc mirror --remove s/one/t2 s/one`, 1, "overlap"},
		{`mc cp -r s/one/ s/one/again`, 1, "inside the source"},
		{`echo x | mc pipe s/one/up/../../escaped; mc cp -r s/one/up/ down/; code=$?; test ! -e escaped -a ! -e ../escaped && exit $code`, 1, "outside directory"},
		{`mc alias set c http://$CONSOLE tester "$MINIO_ROOT_PASSWORD"`, 1, "console's port"},
		{`mc admin service restart s`, 1, `"admin service" is not supported.*restart the container`},
		{`mc admin user rotate s ann hidden`, 1, `"admin user rotate" is not supported[^"]*$`},
		{`mc mirror --watch src s/one`, 1, "--watch is not supported"},
		{`mc --json ls s/none`, 1, `"status":"error"`},
		{`mc --help`, 0, "mc mb"},
	}
}
