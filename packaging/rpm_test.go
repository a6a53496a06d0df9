package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// smallRoot has what the package's scripts call, of this machine, and the two files that they change.
const smallRoot = `set -euo pipefail
root=$1
mkdir -p "$root"/{bin,etc,dev,var/lib/cairn}
ln -s bin "$root/sbin"
for tool in sh getent groupadd useradd chown; do
  path=$(PATH=$PATH:/usr/sbin command -v "$tool")
  cp -L "$path" "$root/bin/$tool"
  ldd "$path" | grep -o '/[^ ]*' | while read -r lib; do
    mkdir -p "$root$(dirname "$lib")"
    cp -L "$lib" "$root$lib"
  done
done
echo 'root:x:0:0::/:/bin/sh' >"$root/etc/passwd"
echo 'root:x:0:' >"$root/etc/group"
echo data >"$root/var/lib/cairn/kept"`

// TestRpm installs, upgrades and removes the package of the Fedora family by rpm itself, in a root that has nothing
// else. The binary is none: what is under test are files, rights and scripts.
func TestRpm(t *testing.T) {
	if _, err := exec.LookPath("rpm"); err != nil || os.Geteuid() != 0 {
		t.Fatal("this needs root, and rpm: test/scripts/tools.sh install")
	}
	dir := t.TempDir()
	root := filepath.Join(dir, "root")
	run := func(name string, args ...string) string {
		t.Helper()
		out, err := exec.Command(name, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	run("bash", "-c", smallRoot, "bash", root)
	b := build{goos: "linux", goarch: "amd64", tree: "..", binary: filepath.Join(dir, "cairn"), extras: t.TempDir(), time: time.Unix(1e9, 0)}
	rpm := func(version string, args ...string) string {
		t.Helper()
		if version != "" {
			b.version = version
			if err := os.WriteFile(b.binary, []byte(version), 0o755); err != nil {
				t.Fatal(err)
			}
			made := t.TempDir()
			if err := packages(b, made); err != nil {
				t.Fatal(err)
			}
			found, err := filepath.Glob(filepath.Join(made, "*.rpm"))
			if err != nil || len(found) != 1 {
				t.Fatal(found, err)
			}
			args = append(args, found[0])
		}
		// Debian's rpm wants to be told that this is no Debian. What the Fedora family has is not in this root.
		return run("rpm", append([]string{"--root", root, "--dbpath", "/var/lib/rpm", "--force-debian", "--nodeps"}, args...)...)
	}
	binary := func() string {
		data, _ := os.ReadFile(filepath.Join(root, "usr/bin/cairn"))
		return string(data)
	}

	const old = "0.0.0-20261221053805-4c75e9034921" // the form of the versions before 0.4.0
	rpm(old, "-i")
	if binary() != old {
		t.Errorf("/usr/bin/cairn: %q", binary())
	}
	passwd, err := os.ReadFile(filepath.Join(root, "etc/passwd"))
	if err != nil || !strings.Contains(string(passwd), "\ncairn:") {
		t.Errorf("no user cairn: %s %v", passwd, err)
	}
	config := filepath.Join(root, "etc/cairn/cairn.yaml")
	group := run("chroot", root, "/bin/sh", "-c", "getent group cairn || :")
	if out := run("stat", "-c", "%a %u %g", config); !strings.HasPrefix(out, "640 0 ") || !strings.Contains(group, ":"+strings.Fields(out)[2]+":") {
		t.Errorf("the configuration has mode and owners %s; %s", out, group)
	}
	if err := os.WriteFile(config, []byte("listen: :9000\n"), 0o640); err != nil {
		t.Fatal(err)
	}

	rpm("0.4.0", "-U")
	if text, err := os.ReadFile(config); binary() != "0.4.0" || err != nil || string(text) != "listen: :9000\n" {
		t.Errorf("after the upgrade: %q, %q, %v", binary(), text, err)
	}

	if out := rpm("", "-e", "cairn"); !strings.Contains(out, "/var/lib/cairn") {
		t.Errorf("removing does not say what it leaves: %s", out)
	}
	if _, err := os.Stat(filepath.Join(root, "var/lib/cairn/kept")); err != nil || binary() != "" {
		t.Errorf("after the removal: %v, %q", err, binary())
	}
}
