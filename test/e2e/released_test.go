//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"cairn/storage/topology"
	"cairn/test/testkit"
)

// The releases that wrote the stores in the field. Their data must stay readable. test/golden checks their interfaces.
const (
	releasedFirst  = "26555a0654dd7a178dee277773827feefa5efe67" // format 1
	releasedSecond = "ecb5e3c0e647d234556fbf69a3d30cbdea8dc79c" // format 2
	releasedThird  = "420e29bb41fb4bcf0ad77c977eb7642fdc095f5b" // format 3
	releasedFourth = "526309353d91e1d50b5b4544d2e8ce154d57daef" // format 4
	releasedFifth  = "e1c92df085ad198581f0c717a48fa4634cad3eaa" // format 5
	releasedSixth  = "c1615c98f3041b2d22088ad1c6eed4f7401a81f7" // format 6
)

// release is a released commit and the newest data format that it knows.
type release struct {
	commit string
	format uint32
}

// allReleases returns the releases, oldest first.
func allReleases() []release {
	return []release{{releasedFirst, 1}, {releasedSecond, 2}, {releasedThird, 3}, {releasedFourth, 4}, {releasedFifth, 5}, {releasedSixth, 6}}
}

// lastWithOlderFormat returns the newest release from which an upgrade raises the format.
func lastWithOlderFormat() (last release) {
	for _, r := range allReleases() {
		if r.format < uint32(topology.FormatNewest) {
			last = r
		}
	}
	return last
}

// releases returns the releases to test, oldest first: all of them, or the newest with CAIRN_RELEASES=last. If that one
// already has the newest format, an earlier one joins it, so that every run finalizes an upgrade.
func releases(t *testing.T) []release {
	t.Helper()
	all := allReleases()
	switch which := os.Getenv("CAIRN_RELEASES"); which {
	case "", "all":
	case "last":
		return slices.Compact([]release{lastWithOlderFormat(), all[len(all)-1]})
	default:
		t.Fatalf(`CAIRN_RELEASES is %q: use "last" or "all", or unset it`, which)
	}
	return all
}

func (r release) String() string { return r.commit[:8] }

// binary returns the path of the release's binary.
func (r release) binary() (string, error) { return buildRelease(r.commit) }

// released and releasedLater return the binaries of the two releases that have no replication.
func released() (string, error)      { return buildRelease(releasedFirst) }
func releasedLater() (string, error) { return buildRelease(releasedSecond) }

// buildRelease returns the binary of a commit. It keeps the binary in the user's cache directory, because it never
// changes. The binary gets its name only when it is complete, so an interrupted build is never used.
func buildRelease(commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "cairn-e2e")
	bin := filepath.Join(dir, "cairn-"+commit[:12])
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// Concurrent tests and processes build it once. The kernel releases the lock of a process that is killed.
	lock, err := os.Create(bin + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	// The directory is new, because the compiler of a killed test may still write to the previous one.
	abandoned, _ := filepath.Glob(bin + ".source-*")
	for _, path := range abandoned {
		_ = os.RemoveAll(path) // the next build tries again
	}
	src, err := os.MkdirTemp(dir, filepath.Base(bin)+".source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(src)
	built, err := compileRelease(commit, src)
	if err != nil {
		return "", err
	}
	return bin, os.Rename(built, bin)
}

// compileRelease builds a commit in the empty directory src, and returns the path of the binary once it is on disk.
func compileRelease(commit, src string) (string, error) {
	git := exec.Command("git", "-C", testkit.RepoPath(), "archive", "--format=tar", commit)
	var tree, why bytes.Buffer
	git.Stdout, git.Stderr = &tree, &why
	if err := git.Run(); err != nil {
		return "", fmt.Errorf("the released commit %s is not in this clone (%v: %s): it is needed to prove that upgrades work. Fetch the whole history: git fetch --unshallow", commit, err, bytes.TrimSpace(why.Bytes()))
	}
	tar := exec.Command("tar", "-x", "-C", src)
	tar.Stdin = &tree
	if out, err := tar.CombinedOutput(); err != nil {
		return "", fmt.Errorf("unpacking the released source: %w\n%s", err, out)
	}
	// The build inherits GOFLAGS, and so reuses the libraries that the build cache already has for the other tests.
	bin := filepath.Join(src, "released-binary")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", bin, "./cmd/cairn")
	build.Dir = src
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOTOOLCHAIN=local") // up to 0.5.0, go.mod names a compiler to download
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building the released source: %w\n%s", err, out)
	}
	f, err := os.Open(bin)
	if err != nil {
		return "", err
	}
	return bin, errors.Join(f.Sync(), f.Close())
}
