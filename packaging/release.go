package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// build is one binary, with the facts that all of its files share.
type build struct {
	goos, goarch string
	binary       string    // its path
	version      string    // 1.2.3 or 1.2.3-rc.1
	time         time.Time // of the commit
	tree         string    // the clone it was built from
	extras       string    // directory of manual pages and completions
	info         *buildinfo.BuildInfo
}

// release creates the directory out and fills it. toolchain is a value for GOTOOLCHAIN, or empty for the pinned one.
func release(ctx context.Context, source, out, toolchain string, targets []string) error {
	work, err := os.MkdirTemp("", "cairn-release-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	// A clone contains only committed files, and go build finds the commit in it.
	tree := filepath.Join(work, "cairn")
	if _, err := run(ctx, "", nil, "git", "clone", "-q", "--shared", source, tree); err != nil {
		return err
	}
	if changed, err := run(ctx, source, nil, "git", "status", "--porcelain"); err == nil && changed != "" {
		fmt.Fprintln(os.Stderr, "packaging: uncommitted changes are not in the release")
	}
	if toolchain == "" {
		if toolchain, err = pinnedToolchain(tree); err != nil {
			return err
		}
	}
	// Everything is built in a directory next to out, which replaces out when it is complete.
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	made, err := os.MkdirTemp(filepath.Dir(out), ".dist-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(made)

	host, err := compile(ctx, tree, work, toolchain, runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return err
	}
	printed, err := run(ctx, "", nil, host.binary, "version")
	if err != nil {
		return err
	}
	if _, err := fmt.Sscanf(printed, "cairn v%s", &host.version); err != nil {
		return fmt.Errorf("found no version number in %q: %w", printed, err)
	}
	if host.extras, err = extras(ctx, host.binary, work); err != nil {
		return err
	}
	for _, target := range targets {
		goos, goarch, ok := strings.Cut(target, "/")
		if !ok {
			return fmt.Errorf("target %q: want GOOS/GOARCH, for example linux/amd64", target)
		}
		b := host
		if goos != host.goos || goarch != host.goarch {
			if b, err = compile(ctx, tree, work, toolchain, goos, goarch); err != nil {
				return err
			}
			b.version, b.extras = host.version, host.extras
		}
		if err := b.files(made); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	if err := manifests(host, work, made); err != nil {
		return err
	}
	if err := chart(host, work, made); err != nil {
		return err
	}
	if err := checksums(made); err != nil {
		return err
	}
	if err := os.Chmod(made, 0o755); err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	return os.Rename(made, out)
}

// files creates all files that contain or describe the binary.
func (b build) files(dir string) error {
	makers := []func(build, string) error{archive, sbom}
	if b.goos == "linux" {
		makers = append(makers, packages, image)
	}
	for _, make := range makers {
		if err := make(b, dir); err != nil {
			return err
		}
	}
	return nil
}

// compile builds the command and reads the time of its commit.
func compile(ctx context.Context, tree, work, toolchain, goos, goarch string) (build, error) {
	b := build{goos: goos, goarch: goarch, tree: tree, binary: filepath.Join(work, goos+"-"+goarch, "cairn")}
	if goos == "windows" {
		b.binary += ".exe"
	}
	env := []string{"CGO_ENABLED=0", "GOOS=" + goos, "GOARCH=" + goarch, "GOTOOLCHAIN=" + toolchain}
	args := slices.Concat([]string{"build", "-trimpath", "-buildvcs=true"}, sizeFlags(), []string{"-o", b.binary, "./cmd/cairn"})
	if _, err := run(ctx, tree, env, "go", args...); err != nil {
		return b, err
	}
	info, err := buildinfo.ReadFile(b.binary)
	if err != nil {
		return b, err
	}
	b.info = info
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			b.time, err = time.Parse(time.RFC3339, s.Value)
		}
	}
	if err != nil || b.time.IsZero() {
		return b, errors.Join(errors.New("the binary does not know its commit: is git installed, and is this a clone?"), err)
	}
	return b, nil
}

// sizeFlags returns the flags of go build that make the binary smaller. Symbol tables are a quarter of it, and only
// debuggers need them: stack traces keep their names and lines. The tag omits 1.4 MB of PostgreSQL's driver that
// convert Go values, because cairn sends only text. Packages that handle no object data are compiled without inlining.
// The others get no compiler flags, so that the build cache of the tests serves them.
func sizeFlags() []string {
	flags := []string{"-ldflags=-s -w", "-tags=nopgxregisterdefaulttypes"}
	for _, pattern := range []string{
		"./cluster/controller", "./cluster/plan", "./cmd/...", "./server/admin", "./server/config", "./server/console",
		"./server/keys/escrow", "./server/migration/settings", "./server/recovery/...", "./server/replication/failover",
		"./server/status/...",
		"github.com/alecthomas/...", "github.com/aws/...", "github.com/go-ldap/...", "github.com/goccy/...",
		"github.com/gogo/...", "github.com/jackc/...", "github.com/nats-io/...", "github.com/twmb/...",
	} {
		flags = append(flags, "-gcflags="+pattern+"=-l")
	}
	return flags
}

// pinnedToolchain returns the release of Go that the Dockerfile names. A release is built with it, whatever Go is
// installed: so the bytes are the same everywhere, and its security fixes are in them.
func pinnedToolchain(tree string) (string, error) {
	text, err := os.ReadFile(filepath.Join(tree, "Dockerfile"))
	if err != nil {
		return "", err
	}
	match := regexp.MustCompile(`(?m)^FROM golang:(\d+\.\d+\.\d+) AS build\r?$`).FindSubmatch(text)
	if match == nil {
		return "", errors.New(`the Dockerfile pins no release of Go: want a line "FROM golang:X.Y.Z AS build"`)
	}
	return "go" + string(match[1]), nil
}

// extras runs the binary to write its manual pages and completions, in the layout of /usr/share.
func extras(ctx context.Context, binary, work string) (string, error) {
	dir := filepath.Join(work, "share")
	man := filepath.Join(dir, "man", "man1")
	if err := os.MkdirAll(man, 0o755); err != nil {
		return "", err
	}
	if _, err := run(ctx, "", nil, binary, "manual", man); err != nil {
		return "", err
	}
	for shell, path := range map[string]string{
		"bash": "bash-completion/completions/cairn",
		"zsh":  "zsh/vendor-completions/_cairn",
		"fish": "fish/vendor_completions.d/cairn.fish",
	} {
		text, err := run(ctx, "", nil, binary, "completion", shell)
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return "", err
		}
		if err := os.WriteFile(path, []byte(text+"\n"), 0o644); err != nil {
			return "", err
		}
	}
	return dir, nil
}

// checksums writes SHA256SUMS, which sha256sum -c reads.
func checksums(dir string) error {
	entries, err := os.ReadDir(dir) // sorted
	if err != nil {
		return err
	}
	var list bytes.Buffer
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&list, "%x  %s\n", sha256.Sum256(data), e.Name())
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), list.Bytes(), 0o644)
}

// run returns the output of a program, without the final newline.
func run(ctx context.Context, dir string, env []string, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, stderr.Bytes())
	}
	return strings.TrimRight(string(out), "\n"), nil
}
