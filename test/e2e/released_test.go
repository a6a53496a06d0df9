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
	"sync"
	"syscall"
	"testing"

	"cairn/storage/topology"
	"cairn/test/testkit"
)

// release is a released version, its commit, and the newest data format that it knows. One without a number of its own is
// named after its commit.
type release struct {
	version string
	commit  string
	format  uint32
}

// allReleases returns the releases, oldest first. Their data must stay readable, so each has stores in testdata/frozen.
func allReleases() []release {
	return []release{
		{"0.1.0", "26555a0654dd7a178dee277773827feefa5efe67", 1},
		{"0.2.0", "ecb5e3c0e647d234556fbf69a3d30cbdea8dc79c", 2},
		{"0.3.0", "420e29bb41fb4bcf0ad77c977eb7642fdc095f5b", 3},
		{"0.4.0", "526309353d91e1d50b5b4544d2e8ce154d57daef", 4},
		{"0.5.0", "e1c92df085ad198581f0c717a48fa4634cad3eaa", 5},
		{"0.6.0", "c1615c98f3041b2d22088ad1c6eed4f7401a81f7", 6},
		{"0.7.0", "ecef16c34722ea698291b0b528c8e799e6f5f1c7", 7},
		{"363dac9b", "363dac9bbc1afba2c8ecac98cfd7b8f69e4c824d", 8}, // it calls itself 0.8.0
	}
}

func releaseOf(t *testing.T, version string) release {
	t.Helper()
	all := allReleases()
	i := slices.IndexFunc(all, func(r release) bool { return r.version == version })
	if i < 0 {
		t.Fatalf("allReleases has no version %s", version)
	}
	return all[i]
}

// rollingReleases returns the releases that can run in one cluster with the present code, oldest first.
func rollingReleases() []release {
	return slices.DeleteFunc(allReleases(), release.needsConversion)
}

// convertedReleases returns the other releases, oldest first.
func convertedReleases() []release {
	return slices.DeleteFunc(allReleases(), func(r release) bool { return !r.needsConversion() })
}

// needsConversion reports whether the present code converts the release's stores at its start, without a way back.
func (r release) needsConversion() bool { return r.format < uint32(topology.FormatOldest) }

// sideBySide runs a subtest for each release. The subtests mostly wait, so all of them run at once, which t.Parallel would
// not allow on few processors.
func sideBySide(t *testing.T, releases []release, test func(*testing.T, release)) {
	const releasesMax = 4 // with more clusters than that, two cores cannot keep their sessions alive
	slots := make(chan struct{}, releasesMax)
	var running sync.WaitGroup
	for _, r := range releases {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(r.String(), func(t *testing.T) { test(t, r) })
		})
	}
	running.Wait()
}

func (r release) String() string { return r.version }

// binary returns the path of the release's binary.
func (r release) binary() (string, error) { return buildRelease(r.commit) }

func binaryName(commit string) string { return "cairn-" + commit[:12] }

// commandBinary returns the binary whose commands are sent to a process. That is the present one, unless the process
// runs a release with which these need not work.
func (p *process) commandBinary() (string, error) {
	bin, err := p.bin()
	old := slices.ContainsFunc(convertedReleases(), func(r release) bool { return filepath.Base(bin) == binaryName(r.commit) })
	if err != nil || old {
		return bin, err
	}
	return build()
}

// buildRelease returns the binary of a commit. It keeps the binary in the user's cache directory, because it never
// changes. The binary gets its name only when it is complete, so an interrupted build is never used.
func buildRelease(commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "cairn-e2e")
	bin := filepath.Join(dir, binaryName(commit))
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
