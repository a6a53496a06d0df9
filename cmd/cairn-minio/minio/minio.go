// Package minio starts cairn from a command line and variables that were written for MinIO's or Bitnami's image.
//
// The process replaces itself with cairn, so that signals and exit codes need no forwarding. If the service definition
// asks for buckets or event targets, a private server creates them first: no health check passes before they exist.
package minio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"cairn/cmd/cairn-minio/cmdline"
)

const flags = "address= console-address= certs-dir|S= config-dir|C= json quiet anonymous compat no-compat help|h version|v"

const usage = `This is cairn, started by a command that was written for MinIO.

  minio server [--address HOST:PORT] [--console-address HOST:PORT] [--certs-dir DIR] [--json] [--quiet] DIR...

MINIO_ROOT_USER and MINIO_ROOT_PASSWORD set the root credentials. See docs/guides/minio-image.md.
`

// Run returns only if cairn was not started, with the exit code.
func Run(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, stop, args, stdout, stderr)
	if err == nil || errors.Is(err, context.Canceled) {
		return 0
	}
	fmt.Fprintf(stderr, "cairn-minio: %v\n", err)
	return 1
}

func run(ctx context.Context, releaseSignals func(), args []string, stdout, stderr io.Writer) error {
	line, err := cmdline.Parse(args, flags)
	if err != nil {
		return fmt.Errorf("%w (docs/guides/minio-image.md)", err)
	}
	if line.Has("help") {
		_, err := io.WriteString(stdout, usage)
		return err
	}
	cairn, err := exec.LookPath("cairn")
	if err != nil {
		return err
	}
	if line.Has("version") {
		return syscall.Exec(cairn, []string{"cairn", "version"}, os.Environ())
	}
	logger := slog.New(slog.NewTextHandler(stderr, nil))
	if line.Has("json") {
		logger = slog.New(slog.NewJSONHandler(stderr, nil))
	}
	p, err := newPlan(line, os.Environ(), "/")
	if err != nil {
		return err
	}
	p.report(logger)
	if err := p.publish(); err != nil {
		logger.Warn("cannot save the settings for cairn's commands in this container", "err", err)
	}
	if err := p.createDrives(); err != nil {
		return err
	}
	p.markOwnRoot()
	if len(p.buckets) > 0 || len(p.targets) > 0 {
		if err := p.prepareStore(ctx, cairn, logger, stderr); err != nil {
			return err
		}
	}
	interrupted := ctx.Err()
	releaseSignals()
	if interrupted != nil {
		return interrupted
	}
	return syscall.Exec(cairn, []string{"cairn", "server"}, p.environ(nil))
}
