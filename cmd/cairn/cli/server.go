package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type serverCmd struct {
	Config config.Config `embed:""`
}

// Help is shown under the usage line.
func (serverCmd) Help() string {
	return `Serves S3 until SIGINT or SIGTERM. Then it finishes running requests and exits.

The first start generates the root access key and secret key and stores them in DIR/credentials.json, readable only by you. On a terminal, the server prints them. 'cairn credentials' shows them at any time. To use your own, set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY. There are no flags for them, because process lists show flags.

A flag overrides the CAIRN_ variable of the same setting, and a variable overrides the configuration file. Example of a file:

  listen: :9000
  drives:
    - {path: /mnt/disk1}
    - {path: /mnt/disk2}
    - {path: /mnt/disk3}
  accounts:
    - {name: backup, access_key: BACKUPKEY, secret_key: a-long-secret}

Examples:

  cairn server
  cairn server --drive path=/mnt/disk1 --drive path=/mnt/disk2 --drive path=/mnt/disk3
  cairn server --listen :443 --tls-cert s3.crt --tls-key s3.key --domain s3.example.com`
}

// storeFile is in every data directory in which a store or a node was started: until then each start is the first.
const storeFile = "drives.json"

// stopGrace is how much longer than its own bound a stop may take before the process gives up on it.
const stopGrace = 10 * time.Second

// Run is called by kong.
func (s *serverCmd) Run(ctx context.Context, d Deps) error {
	cfg := s.Config
	cfg.RegionSet = !d.selected.defaulted["region"]
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	drives, err := cfg.DriveList()
	if err != nil {
		return err
	}
	if err := errors.Join(rejectMinIORanges(cfg.Drives), rejectOtherStores(cfg.DataDir, drives)); err != nil {
		return usage(err)
	}
	if _, err := core.DivideMemory(&cfg, len(drives), os.DirFS("/")); err != nil { // before anything is written
		return usage(err)
	}
	if cfg.Apply != "" {
		file, err := readStoreFile(cfg.Apply)
		if err != nil {
			return usage(err)
		}
		d = withApply(d, file)
	}
	logger := newLogger(d.Stderr, &cfg)
	warnOfMinIOVariables(logger, &cfg)
	if err := cfg.UseStandIn(vfsx.OS()); err != nil {
		return err
	}
	defer cfg.RemoveStandIn(vfsx.OS())
	keyFiles, err := bringBackKeys(ctx, &cfg, logger)
	if err != nil {
		return err
	}
	from, show := cfg.RootFrom(), ""
	if cfg.RootAccessKey == "" {
		show = credentialsCommand(&cfg)
	}
	_, err = config.ReadCredentials(cfg.DataDir)
	if _, retired := errors.AsType[*config.RetiredError](err); retired && cfg.RootAccessKey == "" && cfg.StandIn.Dir == "" {
		logger.Warn("root credentials no longer configured, generating new ones: " +
			"to use your own, set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY")
	}
	keys, generated, err := cfg.Root()
	if err != nil {
		return err
	}
	cfg.ProtectCredentials(logger)
	if generated && rejoins(&cfg, keyFiles) {
		defer dropUnlessJoined(cfg.DataDir, keys)
	}
	cfg.RootAccessKey, cfg.RootSecretKey = keys.AccessKey, keys.SecretKey
	if err := cfg.Validate(); err != nil { // the generated credentials against the accounts'
		return usage(err)
	}
	if restored := keyFiles.Restored; len(restored) > 0 {
		logger.Warn("restored missing or damaged key files from the drives", "directory", cfg.DataDir, "files", strings.Join(restored, ", "))
	}
	if d.Terminal {
		_, err := os.Stat(filepath.Join(cfg.DataDir, storeFile))
		greet(d.Stdout, &cfg, drives, show != "" && errors.Is(err, fs.ErrNotExist), from, show)
	} else { // a log is read by others than those who may see the keys
		source := fmt.Sprintf("from %s", from)
		if show != "" {
			source = fmt.Sprintf("from %s; to show them: %s", from, show)
		}
		logger.Info("starting", "data", cfg.DataDir, "drives", len(drives), "root keys", source)
	}
	return serve(ctx, d, cfg, logger, stopGrace+storage.WakeTimeout) // resting drives wake for their last writes
}

// serve runs the server and, once ctx ended, waits no longer than the configured bound and the grace.
func serve(ctx context.Context, d Deps, cfg config.Config, logger *slog.Logger, grace time.Duration) error {
	done := make(chan error, 1)
	go func() { done <- d.Serve(ctx, cfg, logger) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	logger.Info("stopping", "bound", cfg.ShutdownBound)
	timer := time.NewTimer(cfg.ShutdownBound + grace)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return fmt.Errorf("not stopped after %s: giving up (nothing that was acknowledged is lost)", cfg.ShutdownBound+grace)
	}
}

// greet shows an operator who started the server in a terminal how to use it. At the first start, it includes the
// credentials.
func greet(w io.Writer, cfg *config.Config, drives []config.DriveSpec, first bool, from, show string) {
	zones := map[string]bool{}
	for _, d := range drives {
		zones[d.Zone] = true
	}
	endpoint := endpoint(cfg)
	terminal.Fprintf(w, "cairn: S3 on %s, admin on http://%s, %s in %s, data in %s\n", endpoint, cfg.AdminListen,
		count(len(drives), "drive"), count(len(zones), "zone"), cfg.DataDir)
	if cfg.ConsoleListen != config.ConsoleOff {
		terminal.Fprintf(w, "cairn: the web console is at %s\n", at(cfg, cfg.ConsoleListen))
	}
	switch {
	case !first && show != "":
		terminal.Fprintf(w, "cairn: the root keys are from %s; to show them: %s\n", from, show)
		return
	case !first:
		terminal.Fprintf(w, "cairn: the root keys are from %s\n", from)
		return
	}
	terminal.Fprintf(w, `
First start. Root credentials, stored in %s, readable only by you:

    access key  %s
    secret key  %s

To use aws-cli, paste these three lines into another terminal:

`, from, cfg.RootAccessKey, cfg.RootSecretKey)
	terminal.Fprintf(w, "%s    aws s3 ls\n\nTo show the credentials again: %s\n\n", exports("    ", endpoint, cfg.Region, config.Credentials{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}), credentialsCommand(cfg))
}

// endpoint is the S3 address as a client on this machine would write it.
func endpoint(cfg *config.Config) string { return at(cfg, cfg.Listen) }

// at is an address that speaks TLS if S3 does, as a URL with a host that the certificate is valid for.
func at(cfg *config.Config, listen string) string {
	scheme := "http"
	if cfg.TLSCert != "" {
		scheme = "https"
	}
	host, port, err := net.SplitHostPort(here(listen))
	if err != nil {
		return scheme + "://" + listen
	}
	return scheme + "://" + net.JoinHostPort(certifiedName(leafOf(cfg.TLSCert), host), port)
}

// here is the address at which this machine reaches one that is listened to.
func here(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// withoutStackTrace logs only the message of an error. The text handler would add the stack trace of Pebble's errors.
func withoutStackTrace(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(err.Error())
		}
	}
	return a
}

func newLogger(w io.Writer, cfg *config.Config) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(cfg.LogLevel)) // checked by Validate
	options := &slog.HandlerOptions{Level: level}
	if level > slog.LevelDebug {
		options.ReplaceAttr = withoutStackTrace
	}
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}
