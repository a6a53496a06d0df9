//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
)

// noService stands in for the service manager: the tests start and stop their servers themselves.
const noService = "systemctl() { :; }\n"

// told are the commands that the manual has under a mark.
func told(t *testing.T, mark string) string {
	t.Helper()
	marked := regexp.MustCompile("(?s)<!-- " + mark + " -->\n```sh\n(.*?)```")
	for _, page := range testkit.ManualPages(t) {
		if m := marked.FindStringSubmatch(testkit.ReadPage(t, page)); m != nil {
			return m[1]
		}
	}
	t.Fatalf("want commands marked %q in the manual", mark)
	return ""
}

// TestDocsBackupCommandsWork does what the manual says, word for word but for the folders: a backup, the loss
// of all metadata, the restoring, and what was written in between.
func TestDocsBackupCommandsWork(t *testing.T) {
	t.Parallel() // it waits for minutes until the drives were searched
	p := start(t, zones()...)
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	elsewhere := start(t)
	if _, err := elsewhere.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("store-backups")}); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	drives, err := filepath.Glob(filepath.Join(p.data, "*", "*", "extents"))
	if err != nil || len(drives) != 6 {
		t.Fatalf("%d drives: %v", len(drives), err)
	}
	for i := range drives {
		drives[i] = filepath.Dir(drives[i])
	}
	run := func(mark string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		commands := strings.NewReplacer("/backup", dir, "/tmp/found", dir+"/found", "/var/lib/cairn/zone-*/drive-*", strings.Join(drives, " "), "https://s3.example.com", elsewhere.url()).Replace(told(t, mark))
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", noService+commands)
		cmd.Env = append(elsewhere.env(), "PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"), "CAIRN_DATA_DIR="+p.data, "CAIRN_LISTEN="+p.host,
			"CAIRN_ADMIN_LISTEN="+p.admin, "CAIRN_ZONES=3", "CAIRN_DRIVES_PER_ZONE=2")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", commands, err, out)
		}
		return string(out)
	}
	put := func(key string, n int) []byte {
		t.Helper()
		body := bytes.Repeat([]byte(key+"."), n/len(key)+1)[:n]
		if _, err := p.client().PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("photos"), Key: &key, Body: bytes.NewReader(body)}); err != nil {
			t.Fatal(err)
		}
		return body
	}
	if _, err := p.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}); err != nil {
		t.Fatal(err)
	}
	tiny, large := put("tiny", 100), put("large", 5<<20)
	testkit.Excerpts(t)(run("backup"))
	run("backup") // a week later: the new one takes the place of the old one
	later := put("written/later", 300_000)
	p.stop(startTimeout)
	for _, d := range drives {
		for _, name := range []string{"raftlog", "state"} {
			if err := os.RemoveAll(filepath.Join(d, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if out := run("restore"); !strings.Contains(out, "1 buckets") {
		t.Errorf("restore: %s", out)
	}
	p.start()
	for key, want := range map[string][]byte{"tiny": tiny, "large": large} {
		got, err := p.client().GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String("photos"), Key: &key})
		if err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		var body bytes.Buffer
		if _, err := body.ReadFrom(got.Body); err != nil || !bytes.Equal(body.Bytes(), want) {
			t.Errorf("%s: %d bytes: %v", key, body.Len(), err)
		}
	}
	if out := run("salvage"); !strings.Contains(out, "written/later") || !strings.Contains(out, "released") {
		t.Errorf("salvage: %s", out)
	}
	files, err := filepath.Glob(filepath.Join(dir, "found", "1-written%2Flater@*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("got the files %v and %v, want one", files, err)
	}
	if got, err := os.ReadFile(files[0]); err != nil || !bytes.Equal(got, later) {
		t.Errorf("what was found has %d bytes: %v", len(got), err)
	}
	p.wantClean()
}

// TestBackupRefusals: exit codes and the way out.
func TestBackupRefusals(t *testing.T) {
	t.Parallel()
	p := start(t)
	dir := t.TempDir()
	ask := func(args ...string) (int, string) {
		t.Helper()
		bin, err := build()
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), bin, args...)
		out, _ := cmd.CombinedOutput()
		return cmd.ProcessState.ExitCode(), string(out)
	}
	to := filepath.Join(dir, "b")
	code, out := ask("backup", "metadata", "--json", "--output", to, "--data-dir", p.data, "--admin", p.admin)
	var s struct{ Rows int64 }
	if err := json.Unmarshal([]byte(out), &s); code != 0 || err != nil || s.Rows == 0 {
		t.Fatalf("%d %v: %s", code, err, out)
	}
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), bin, "backup", "metadata", "--output", filepath.Join(dir, "unsaid"), "--data-dir", p.data,
		"--admin", p.admin)
	cmd.Stdout = full
	if _ = cmd.Run(); cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("into a full disk: %v", cmd.ProcessState)
	}
	for _, x := range []struct {
		args  []string
		code  int
		words string
	}{
		{
			[]string{"backup", "metadata", "--output", dir, "--data-dir", p.data, "--admin", p.admin},
			1, "it contains other files (b): choose an empty directory",
		},
		{[]string{"restore", "metadata", "--from", to, "--data-dir", p.data}, 1, "stop that one first"},
		{[]string{"restore", "metadata", "--from", dir, "--data-dir", p.data}, 1, "this is not a backup"},
		{[]string{"restore", "metadata", "--from", to, "--data-dir", filepath.Join(dir, "none")}, 2, "mount all drives"},
		{[]string{"salvage", "list", dir}, 2, "name the directories of the drives"},
	} {
		if code, out := ask(x.args...); code != x.code || !strings.Contains(out, x.words) {
			t.Errorf("%v: exit code %d: %s", x.args, code, out)
		}
	}
}

// TestRestoreAsRoot backs up and restores as root the store of a service that runs as another user. What root has
// written into the data directory would keep the service from starting.
func TestRestoreAsRoot(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Fatal("this test acts as two users, so run it as root")
	}
	const service = 64_123
	p := start(t)
	bucket := newBucket(t, p.endpoint)
	put(t, p.client(), bucket, "key", []byte("text"))
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(t.TempDir(), "backup")
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), bin, append(args, "--data-dir", p.data)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	run("backup", "metadata", "--output", to, "--admin", p.admin)
	p.stop(startTimeout)
	own := func(check bool) {
		t.Helper()
		if err := filepath.WalkDir(p.data, func(path string, _ os.DirEntry, err error) error {
			if info, serr := os.Lstat(path); check && serr == nil && info.Sys().(*syscall.Stat_t).Uid != service {
				t.Errorf("%s belongs to another user", path)
			}
			return errors.Join(err, os.Lchown(path, service, service))
		}); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{filepath.Dir(p.data), filepath.Dir(filepath.Dir(p.data))} { // the test's own directories are root's
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	own(false)
	run("restore", "metadata", "--replace", "--from", to)
	own(true)
	p.start()
	if got, err := get(t.Context(), p.client(), bucket, "key"); err != nil || string(got) != "text" {
		t.Errorf("%q: %v", got, err)
	}
}

// settings are the flags of a server as the environment that stands for them.
func (p *process) settings() (env []string) {
	for i := 0; i < len(p.args); i++ {
		name, value := "CAIRN_"+strings.ToUpper(strings.ReplaceAll(strings.TrimPrefix(p.args[i], "--"), "-", "_")), "true"
		if i+1 < len(p.args) && !strings.HasPrefix(p.args[i+1], "--") {
			i++
			value = p.args[i]
		}
		env = append(env, name+"="+value)
	}
	return env
}

// Any node backs up all metadata, whoever leads it. Then all nodes lose theirs, and get it
// back as docs/failures/recovery.md says, on one of them.
func TestClusterBackupWorksAsDocumented(t *testing.T) {
	t.Parallel()
	c := startNodes(t, 3, 1)
	large := noiseBytes(1, 2<<20)
	put(t, c.all[0].client(), c.bucket, "large", large)
	for i := range 50 {
		if _, err := c.all[0].client().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: aws.String(strings.Repeat("k", i+1)), Body: strings.NewReader("x")}); err != nil {
			t.Fatal(err)
		}
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for i, p := range c.all {
		out, err := exec.CommandContext(t.Context(), bin, "backup", "metadata", "--json", "--output", filepath.Join(dir, c.names[i]),
			"--data-dir", p.data, "--admin", p.admin).CombinedOutput()
		var s struct{ Rows, Ranges int }
		if err == nil {
			err = json.Unmarshal(out, &s)
		}
		if err != nil || s.Rows < 100 || s.Ranges != 1 {
			t.Errorf("node %d: %v: %s", i, err, out)
		}
	}

	stopAll(t, c.all)
	for _, p := range c.all {
		drives, err := filepath.Glob(filepath.Join(p.data, "*", "*", "extents"))
		if err != nil || len(drives) != 1 {
			t.Fatalf("%q: %v", drives, err)
		}
		for _, name := range []string{"raftlog", "state"} {
			if err := os.RemoveAll(filepath.Join(filepath.Dir(drives[0]), name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	first := c.all[0]
	c.all[1].launch()
	restore := exec.CommandContext(t.Context(), bin, append([]string{"restore", "metadata", "--from", filepath.Join(dir, "b1")}, first.flags()...)...)
	if out, err := restore.CombinedOutput(); err == nil || !strings.Contains(string(out), "c1: unreachable") || !strings.Contains(string(out), "--lost c1") {
		t.Errorf("without a node: %v: %s", err, out)
	}
	c.all[2].launch()
	if out := runDocsBlockWith(t, first, first.settings(), "restore", "/backup/monday", filepath.Join(dir, "b1")); !strings.Contains(out, "1 buckets") {
		t.Errorf("restore: %s", out)
	}
	first.launch()
	for _, p := range c.all {
		p.waitReady(clusterMax)
	}
	for _, p := range c.all {
		if got, err := get(t.Context(), p.client(), c.bucket, "large"); err != nil || !bytes.Equal(got, large) {
			t.Errorf("%s: %d bytes: %v", p.host, len(got), err)
		}
		if n := len(keys(t, p.endpoint, c.bucket)); n != 51 {
			t.Errorf("%s lists %d keys", p.host, n)
		}
	}
	put(t, c.all[2].client(), c.bucket, "after", large)
	c.settle(clusterMax)
	c.wantClean()
}
