//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestFromSource does what docs/guides/other-installations.md says for people with Go and git, word for word in a
// new clone: the binary knows its commit, and works.
func TestFromSource(t *testing.T) {
	tier.Release(t)
	page, err := os.ReadFile(testkit.RepoPath("docs", "guides", "other-installations.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## From source\n")
	_, block, _ := strings.Cut(section, "```sh\n")
	steps, _, found := strings.Cut(block, "cairn server\n")
	if !found {
		t.Fatalf("docs/guides/other-installations.md has no commands for a build from source:\n%s", block)
	}
	dir := t.TempDir()
	cairn := filepath.Join(dir, "bin", "cairn")
	// Compiled packages are found again wherever the clone is.
	env := append(os.Environ(), "GOBIN="+filepath.Dir(cairn), "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -buildvcs=true")
	command(t, env, dir, "bash", "-euc", "git clone -q 'file://"+testkit.RepoPath()+"' cairn\ncd cairn\n"+steps)

	commit := strings.TrimSpace(command(t, env, testkit.RepoPath(), "git", "rev-parse", "HEAD"))[:12]
	if tag := command(t, env, testkit.RepoPath(), "git", "tag", "--points-at", "HEAD"); tag != "" {
		commit, _, _ = strings.Cut(tag, "\n")
	}
	if out := command(t, env, dir, cairn, "version"); !strings.Contains(out, commit) {
		t.Errorf("%q does not name the commit %s", out, commit)
	}
	p := prepare(t)
	p.bin = func() (string, error) { return cairn, nil }
	p.launch() // its first start, which has yet to draw the keys
	if out := command(t, env, dir, cairn, "try", "--data-dir", p.data, "--listen", p.host, "--timeout", "1m"); !strings.Contains(
		out,
		"works",
	) {
		t.Error(out)
	}
}
