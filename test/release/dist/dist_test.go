//go:build dist

package dist

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
)

// command is run with its output in the error.
func command(ctx context.Context, dir string, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := command(t.Context(), "", nil, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// nextVersion is the number in cmd/cairn/version.go.
const nextVersion = "0.8.0"

// releases makes three of this commit: v0.1.0, the same again as somebody else would, and one without a tag. It uses
// the installed Go, which needs no download and shares its build cache with the other tests.
func releases(t *testing.T) (first, again, next string) {
	t.Helper()
	root := testkit.RepoPath()
	dir := t.TempDir()
	program := filepath.Join(dir, "packaging")
	if out, err := command(t.Context(), filepath.Join(root, "packaging"), nil, "go", "build", "-o", program, "."); err != nil {
		t.Fatal(out, err)
	}
	var wg sync.WaitGroup
	make := func(version string, env ...string) string {
		clone := filepath.Join(dir, version+strings.Join(env, ""), "clone")
		out := filepath.Join(filepath.Dir(clone), "out")
		run(t, "git", "clone", "-q", "--shared", "--no-tags", root, clone) // a commit of a release has a tag already
		if version != "" {
			run(t, "git", "-C", clone, "-c", "user.name=t", "-c", "user.email=t@localhost", "tag", "-f", version)
		}
		args := []string{program, "--source", clone, "--out", out, "--targets", "linux/amd64", "--toolchain", "local"}
		wg.Go(func() {
			if text, err := command(t.Context(), "", env, args...); err != nil {
				t.Error(text, err)
			}
		})
		return out
	}
	first = make("v0.1.0")
	wg.Wait() // builds that run at the same time would each compile the packages that a release's flags change
	again, next = make("v0.1.0", "TZ=Asia/Tokyo"), make("")
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return first, again, next
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestInstall(t *testing.T) {
	first, again, next := releases(t)
	if a, b := read(t, filepath.Join(first, "SHA256SUMS")), read(t, filepath.Join(again, "SHA256SUMS")); a != b {
		t.Errorf("two builds of one commit differ:\n%s\n%s", a, b)
	}
	image := debianRoot(t)
	t.Run("debian", func(t *testing.T) { debian(t, image, first, next) })
	t.Run("service", func(t *testing.T) { service(t, image, next) })
	t.Run("nodes", func(t *testing.T) { nodes(t, image, next) })
	// These mostly wait.
	t.Run("manual", func(t *testing.T) { t.Parallel(); manual(t, image, next) })
	t.Run("kubernetes", func(t *testing.T) { t.Parallel(); kubernetes(t, next) })
	if os.Getenv("CAIRN_YEAR") != "" {
		t.Run("year", func(t *testing.T) { t.Parallel(); year(t, image, first, next) })
	}
}

// debianRoot is a clean Debian as mmdebstrap makes it, kept for the next time, and imported as an image for this one.
func debianRoot(t *testing.T) (image string) {
	t.Helper()
	return debianWith(t, "bookworm", "systemd-sysv,ca-certificates")
}

// debianWith is such an image with a list of packages. Each list needs a name of its own.
func debianWith(t *testing.T, name, packages string) (image string) {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(cache, "cairn", "debian-"+name+".tar")
	if _, err := os.Stat(archive); err != nil {
		if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
			t.Fatal(err)
		}
		t.Log("making a Debian root: half a minute, once")
		script := `set -e
root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
mmdebstrap --variant=minbase --include="$2" bookworm "$root/debian" >"$root/log" 2>&1 || { tail "$root/log"; exit 1; }
tar -C "$root/debian" --exclude './dev/*' --exclude './proc/*' --exclude './sys/*' -cf "$1.part" .
mv "$1.part" "$1"`
		as := []string{"bash", "-c", script, "root", archive, packages}
		if os.Geteuid() != 0 {
			as = append([]string{"sudo"}, as...)
		}
		run(t, as...)
	}
	image = fmt.Sprintf("cairn-test-debian:%s-%d", name, os.Getpid())
	run(t, "docker", "import", archive, image)
	t.Cleanup(func() { _, _ = command(context.Background(), "", nil, "docker", "image", "rm", "-f", image) })
	return image
}

// machine is a running Debian with systemd.
type machine struct {
	t  *testing.T
	id string
}

// boot gives systemd what it wants to be the first process of a container: a cgroup tree of its own that it may write
// to, and nothing of the host's.
func boot(t *testing.T, image string, more ...string) *machine {
	t.Helper()
	const start = `mount -o remount,rw /sys/fs/cgroup
if [ -d /sys/fs/cgroup/systemd ]; then
	umount /sys/fs/cgroup/systemd
	mount -t cgroup -o none,name=systemd,xattr cgroup /sys/fs/cgroup/systemd
fi
exec /sbin/init`
	m := &machine{t: t}
	args := append([]string{"docker", "run", "-d", "--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined",
		"--tmpfs", "/run", "--tmpfs", "/run/lock", "--tmpfs", "/tmp", "--env", "container=docker"}, more...)
	m.id = run(t, append(args, image, "/bin/sh", "-c", start)...)
	t.Cleanup(func() { _, _ = command(context.Background(), "", nil, "docker", "rm", "-f", "-v", m.id) })
	m.up()
	return m
}

// up waits until systemd has started everything.
func (m *machine) up() {
	m.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		state, _ := command(m.t.Context(), "", nil, "docker", "exec", m.id, "systemctl", "is-system-running")
		if strings.HasPrefix(state, "running") {
			return
		}
		if time.Now().After(end) {
			m.t.Fatalf("systemd does not come up: %s", state)
		}
	}
}

// sh runs a line as root. In it, "not COMMAND" fails if the command succeeds: set -e ignores "! COMMAND".
func (m *machine) sh(line string) string {
	m.t.Helper()
	return run(m.t, "docker", "exec", m.id, "bash", "-c", `set -euo pipefail
not() { if "$@"; then echo "should have failed: $*"; return 1; fi; }
`+line)
}

// binaryBytesMax is what everybody downloads for each upgrade. A library that is worth more room says so here.
const binaryBytesMax = 72 << 20

func (m *machine) install(dir string) {
	m.t.Helper()
	m.bring(dir)
	m.sh("apt-get install -y --allow-downgrades /srv/cairn.deb")
}

// bring copies the package to the machine.
func (m *machine) bring(dir string) {
	m.t.Helper()
	packages, err := filepath.Glob(filepath.Join(dir, "*.deb"))
	if err != nil || len(packages) != 1 {
		m.t.Fatal(packages, err)
	}
	run(m.t, "docker", "cp", packages[0], m.id+":/srv/cairn.deb")
}

// store returns a client for a bucket, with the root credentials. The service must listen on all interfaces.
func (m *machine) store(bucket string) *s3store.Store {
	m.t.Helper()
	var keys struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	if err := json.Unmarshal([]byte(m.sh("cat /var/lib/cairn/credentials.json")), &keys); err != nil {
		m.t.Fatal(err)
	}
	return s3store.New("http://"+m.address()+":9000", "us-east-1", keys.Access, keys.Secret, bucket)
}

// debian is the life of an installation.
func debian(t *testing.T, image, first, next string) {
	m := boot(t, image)

	// Two commands install it and show that it works.
	m.bring(first)
	if documented(t, "../README.md", "package") != documented(t, "start/install.md", "package") {
		t.Error("README.md has other commands for the package than docs/start/install.md")
	}
	if out := m.runDocsBlock("start/install.md", "package", "cairn_VERSION_amd64.deb", "cairn.deb"); !strings.Contains(out, "works") {
		t.Error(out)
	}
	m.sh(`systemctl is-enabled cairn; systemctl is-active cairn; cairn status; cairn health; test "$(stat -c %U /proc/$(systemctl show -P MainPID cairn))" = cairn`)
	if out := m.sh("cairn version"); !strings.HasPrefix(out, "cairn v0.1.0 ") {
		t.Error(out)
	}
	m.sh("bash -n /usr/share/bash-completion/completions/cairn")
	if size, err := strconv.Atoi(m.sh("stat -c %s /usr/bin/cairn")); err != nil || size > binaryBytesMax {
		t.Errorf("the binary has %d bytes (%v), at most %d are wanted: see which library is the reason", size, err, binaryBytesMax)
	}

	// Somebody changes the configuration, and stores something.
	m.sh("sed -i 's/^#listen:/listen:/' /etc/cairn/cairn.yaml; systemctl restart cairn")
	store := m.store("kept")
	body := bytes.Repeat([]byte("kept\n"), 100_000)
	if err := store.CreateBucket(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := store.Put(t.Context(), "object", body, linear.Condition{}); err != nil {
		t.Fatal(err)
	}
	there := func(after string) {
		t.Helper()
		if got, err := store.Get(t.Context(), "object"); err != nil || !bytes.Equal(got, body) {
			t.Errorf("after %s: %d bytes, %v", after, len(got), err)
		}
	}

	// Root looks at the data while the service is stopped: the service can still work with all of it.
	m.sh("systemctl stop cairn; umask 077; cairn verify")
	if out := m.sh("find /var/lib/cairn ! -user cairn"); out != "" {
		t.Errorf("a verification by root leaves files that are not the service's:\n%s", out)
	}
	m.sh("systemctl start cairn")
	there("a verification")

	m.install(next)
	if out := m.sh("systemctl is-active cairn; cairn version"); !strings.HasPrefix(out, "active\ncairn v"+nextVersion+" ") {
		t.Error(out)
	}
	there("the upgrade") // and by the address that was set

	// Two commands remove it; the second would delete the data, and is not given.
	if out := m.sh("apt-get purge -y cairn"); !strings.Contains(out, "/var/lib/cairn") {
		t.Errorf("purge does not say what it leaves:\n%s", out)
	}
	m.sh("not systemctl is-active cairn; not command -v cairn; not test -e /etc/cairn; test -e /var/lib/cairn/credentials.json")
	m.install(next)
	m.sh("sed -i 's/^#listen:/listen:/' /etc/cairn/cairn.yaml; systemctl restart cairn")
	there("removing and installing again")
}
