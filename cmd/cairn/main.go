// Command cairn is a distributed, S3-compatible object store in one binary: see README.md.
package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/mattn/go-isatty"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/events/target/kinds"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/drive"
)

func main() {
	// The first signal ends ctx; the second, no longer caught, ends the process.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	var ask io.Reader
	if isatty.IsTerminal(os.Stdin.Fd()) && isatty.IsTerminal(os.Stderr.Fd()) {
		ask = os.Stdin
	}
	code := cli.Run(ctx, os.Args[1:], cli.Deps{
		Version: fullVersion(), Stdout: os.Stdout, Stderr: os.Stderr, Terminal: isatty.IsTerminal(os.Stdout.Fd()), Ask: ask, Now: time.Now,
		Installed: "/etc/cairn/cairn.yaml", Contexts: contextsDir(),
		Serve: serve, VerifyOffline: verifyOffline, RecoverOffline: recoverOffline, RestoreMetadata: restoreMetadata, BecomeOwner: becomeOwner, GiveToOwner: giveToOwner,
	})
	os.Exit(exitStatus(code, os.LookupEnv))
}

// contextsDir returns the directory of the user's contexts, or "" if the user has no home.
func contextsDir() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "cairn", "contexts")
}

// exitStatus is the status for an exit code. Go ends a program that crashes with the status 2, which is also
// cli.ExitUsage. A service manager must restart after a crash and not after wrong usage: CAIRN_USAGE_STATUS gives the
// latter a status of its own.
func exitStatus(code int, env func(string) (string, bool)) int {
	if text, ok := env("CAIRN_USAGE_STATUS"); ok && code == cli.ExitUsage {
		if n, err := strconv.Atoi(text); err == nil && n > 0 && n < 256 {
			return n
		}
	}
	return code
}

func serve(ctx context.Context, cfg config.Config, logger *slog.Logger) error {
	s, err := server.New(cfg, server.Env{
		Logger: logger, Version: fullVersion(), Kinds: kinds.All(), SaveAddresses: true, BallastBytesMax: drive.BallastBytesMax,
	})
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

func verifyOffline(ctx context.Context, cfg config.Config, progress func(status.Progress)) (status.Report, error) {
	if err := becomeOwner(&cfg); err != nil {
		return status.Report{}, err
	}
	return server.VerifyOffline(ctx, cfg, progress)
}

func recoverOffline(ctx context.Context, cfg config.Config, from string, lost []string, planned bool) (status.RecoverPlan, error) {
	if err := becomeOwner(&cfg); err != nil {
		return status.RecoverPlan{}, err
	}
	return server.RecoverOffline(ctx, cfg, from, lost, planned)
}

func restoreMetadata(ctx context.Context, cfg config.Config, from *backup.Backup, wish backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error) {
	release, err := from.Hold() // the owner of the data may not be able to read what root has written
	if err != nil {
		return backup.Restored{}, err
	}
	defer release()
	if err := becomeOwner(&cfg); err != nil {
		return backup.Restored{}, err
	}
	return server.RestoreMetadata(ctx, cfg, server.Env{}, from, wish, progress)
}
