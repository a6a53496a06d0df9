//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// TestDocsMigrationCommandsWork runs every command of docs/guides/migration.md, word for word but for the address. A second
// cairn behind TLS is the old store; 'make migration' does the same with MinIO.
func TestDocsMigrationCommandsWork(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(testkit.RepoPath("docs", "guides", "migration.md"))
	if err != nil {
		t.Fatal(err)
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		blocks = append(blocks, string(m[1]))
	}
	last := len(blocks) - 1
	if last < 2 || !strings.Contains(blocks[1], "import start") || !strings.Contains(blocks[last], "import cancel") {
		t.Fatalf("the page has other steps: %q", blocks)
	}
	dir, p, old := t.TempDir(), start(t), start(t)
	versionedBucket(t, old.client(), "photos")
	put(t, old.client(), "photos", "before", []byte("old"))
	endpoint := behindTLS(t, old, filepath.Join(dir, "old.pem"))
	var outputs []string
	run := func(blocks ...string) {
		t.Helper()
		script := strings.ReplaceAll(strings.Join(blocks, ""), "--endpoint https://minio.example.com:9000", endpoint)
		cmd := exec.CommandContext(t.Context(), "timeout", "300", "bash", "-xeuo", "pipefail", "-c", script)
		cmd.Dir, cmd.Env = dir, append(p.env(), "PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"), "CAIRN_DATA_DIR="+p.data, "CAIRN_ADMIN_LISTEN="+p.admin,
			"MINIO_ROOT_USER="+old.access, "MINIO_ROOT_PASSWORD="+old.secret)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("want the commands of migration.md to succeed, got %v\n%s", err, out)
		}
		outputs = append(outputs, string(out))
	}
	has := func(store *process, key, want string) {
		t.Helper()
		if got, err := get(t.Context(), store.client(), "photos", key); string(got) != want {
			t.Errorf("%s is %q (%v), want %q", key, got, err, want)
		}
	}
	run(blocks[:2]...)
	put(t, p.client(), "photos", "after", []byte("new"))
	run(blocks[last])
	has(old, "after", "new")

	run(blocks[:last]...)
	testkit.Excerpts(t)(outputs...)
	old.kill()
	has(p, "before", "old")
	has(p, "after", "new")
	p.wantClean()
}
