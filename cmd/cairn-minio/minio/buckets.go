package minio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"cairn/cmd/cairn-minio/client"
	"cairn/s3api/auth/sigv4"
	s3client "cairn/s3api/client"
	"cairn/storage/base/retry"
)

const bucketPattern = `^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`

// bucket is a bucket that exists when the server starts.
type bucket struct {
	name   string
	access client.Access
	// optional is true for a directory, which may never have been meant as a bucket.
	optional bool
}

// findBuckets reads MINIO_DEFAULT_BUCKETS and looks for empty directories.
func (p *plan) findBuckets(dirs []string) error {
	valid := regexp.MustCompile(bucketPattern)
	for _, entry := range strings.FieldsFunc(p.vars.get("MINIO_DEFAULT_BUCKETS"), func(r rune) bool { return strings.ContainsRune(",; \t\r\n", r) }) {
		name, permission, _ := strings.Cut(entry, ":")
		if !valid.MatchString(name) {
			return fmt.Errorf("MINIO_DEFAULT_BUCKETS: invalid bucket name %q: use 3 to 63 lower-case letters, digits, dots and dashes", name)
		}
		b := bucket{name: name}
		if permission != "" {
			var err error
			if b.access, err = client.ParseAccess(permission); err != nil {
				return fmt.Errorf("MINIO_DEFAULT_BUCKETS: %w", err)
			}
		}
		p.buckets = append(p.buckets, b)
	}
	for _, dir := range dirs {
		if dir == p.settings["CAIRN_DATA_DIR"] {
			continue // its subdirectories are cairn's own
		}
		entries, _ := os.ReadDir(dir) // cairn creates a missing directory, and explains other errors
		for _, e := range entries {
			known := slices.ContainsFunc(p.buckets, func(b bucket) bool { return b.name == e.Name() })
			if !e.IsDir() || !valid.MatchString(e.Name()) || known {
				continue
			}
			if path := filepath.Join(dir, e.Name()); hasFiles(path) {
				p.occupied = append(p.occupied, path)
			} else {
				p.buckets = append(p.buckets, bucket{name: e.Name(), optional: true})
			}
		}
	}
	return nil
}

// hasFiles reports whether a directory contains more than directories and hidden files such as .gitkeep.
func hasFiles(dir string) bool {
	return filepath.WalkDir(dir, func(_ string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			return os.ErrExist
		}
		return err
	}) != nil
}

// prepareStore runs cairn on private addresses until the buckets and the event targets exist.
func (p *plan) prepareStore(ctx context.Context, cairn string, logger *slog.Logger, stderr io.Writer) error {
	addresses, err := loopbackAddresses(2)
	if err != nil {
		return err
	}
	c, err := client.New("http://"+addresses[0], sigv4.Keys{AccessKey: p.settings["CAIRN_ROOT_ACCESS_KEY"], SecretKey: p.settings["CAIRN_ROOT_SECRET_KEY"]}, nil)
	if err != nil {
		return err
	}
	c.RetryTimeout = 24 * time.Hour // a large store opens slowly, and a server that fails ends the wait
	server := exec.Command(cairn, "server")
	server.Stderr = stderr
	server.Env = p.environ(map[string]string{"CAIRN_LISTEN": addresses[0], "CAIRN_ADMIN_LISTEN": addresses[1], "CAIRN_CONSOLE_LISTEN": "off",
		"CAIRN_TLS_CERT": "", "CAIRN_TLS_KEY": "", "CAIRN_LOG_LEVEL": "error"})
	if err := server.Start(); err != nil {
		return err
	}
	running, ended := context.WithCancel(ctx)
	defer ended()
	exit := make(chan error, 1)
	go func() {
		exit <- server.Wait()
		ended()
	}()
	var waits atomic.Bool
	go func() {
		waits.Store(awaitsRecovery(running, cairn, server.Env))
		ended()
	}()
	_, err = c.Buckets(running) // waits for the server
	for i := 0; i < len(p.buckets) && err == nil; i++ {
		err = p.buckets[i].create(running, c, logger)
	}
	for i := 0; i < len(p.targets) && err == nil; i++ {
		p.targets[i].define(running, cairn, server.Env, logger)
	}
	c.Close()
	_ = server.Process.Signal(syscall.SIGTERM) // fails only if it has ended
	switch failure := <-exit; {
	case ctx.Err() != nil:
		return ctx.Err()
	case waits.Load(): // only the public server can be reached for a recovery
		logger.Warn("store waits for drives, so new buckets and event targets are created at the next start")
		return nil
	case failure != nil:
		return fmt.Errorf("cairn failed while creating the buckets and event targets: %w", failure)
	case errors.Is(err, context.Canceled):
		return errors.New("cairn stopped before the buckets and event targets were created")
	}
	return err
}

// awaitsRecovery returns true as soon as the server with this environment advises a recovery, and false when ctx ends.
func awaitsRecovery(ctx context.Context, cairn string, environ []string) bool {
	for retry.Sleep(ctx, 2*time.Second) {
		health := exec.CommandContext(ctx, cairn, "health")
		health.Env = environ
		if out, _ := health.CombinedOutput(); strings.Contains(string(out), "cairn recover") { // it fails until the server is ready
			return true
		}
	}
	return false
}

// create leaves an existing bucket as it is, so that a restart does not undo a change of its policy.
func (b bucket) create(ctx context.Context, c *client.Client, logger *slog.Logger) error {
	if _, err := c.Head(ctx, b.name); err == nil {
		return nil
	}
	err := c.Do(ctx, client.Request{Method: "PUT", Path: b.name})
	if b.optional && s3client.HasCode(err, "InvalidBucketName") {
		logger.Warn("directory does not become a bucket", "name", b.name, "err", err)
		return nil
	}
	if err == nil && b.access != (client.Access{}) {
		// Not interrupted by a signal: the next start would take the bucket for complete.
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err = c.SetAnonymous(last, b.name, "", b.access)
	}
	if err != nil {
		return fmt.Errorf("cannot create bucket %s: %w", b.name, err)
	}
	logger.Info("created bucket", "name", b.name, "anonymous", b.access.String())
	return nil
}
