package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/terminal"
)

type restoreStoreCmd struct {
	From        string        `arg:"" name:"bucket" help:"The backup or tier: s3://BUCKET or s3://BUCKET/PREFIX."`
	Server      config.Config `embed:""`
	Endpoint    string        `name:"endpoint" required:"" env:"AWS_ENDPOINT_URL" placeholder:"URL" help:"The provider's S3 address."`
	AccessKey   string        `name:"access-key" required:"" placeholder:"KEY" help:"An access key at the provider."`
	SecretFile  string        `name:"secret-key-file" required:"" placeholder:"FILE" help:"A text file with its secret key, or - for the standard input."` //nolint:lll // a tag cannot be wrapped
	TokenFile   string        `name:"session-token-file" placeholder:"FILE" help:"A file with the session token of temporary credentials."`
	Passphrase  string        `name:"passphrase" required:"" placeholder:"@FILE" help:"The backup's passphrase: @FILE, - or env:VARIABLE."`
	CA          string        `name:"ca" placeholder:"FILE" help:"The authority (PEM) that signed the provider's certificate. By default, the system's."` //nolint:lll // a tag cannot be wrapped
	SiteRegion  string        `name:"site-region" placeholder:"REGION" help:"The provider's region. By default, cairn asks the provider."`
	NoTLS       bool          `name:"no-tls" help:"Allow an http:// endpoint on another machine."`
	VirtualHost bool          `name:"virtual-host" help:"Put the bucket into the host name instead of the path."`
	Round       string        `name:"round" placeholder:"ROUND|TIME" help:"A round from --list, or the last one before a time. By default, the newest."` //nolint:lll // a tag cannot be wrapped
	List        bool          `name:"list" help:"Only list the rounds."`
	ReadOnly    bool          `name:"read-only" help:"A drill: serve the round for reading, without its data, and leave the bucket as it is."`
	JSON        bool          `name:"json" help:"Print the result as JSON, for programs."`
}

// Help is shown under the usage line.
func (restoreStoreCmd) Help() string {
	return `Creates a new store in empty directories from an off-site backup. Give it the server's own flags or configuration file, and ` +
		`then start the server. It serves from the bucket while it brings the data home. For a cluster, restore the first node with ` +
		`--cluster-init, and let the others join. An interrupted restore can be repeated.

The store has a new ID, and new root credentials unless you configure some. Until 'cairn confirm', it contacts only the buckets ` +
		`with its data and its key services, so you can rehearse a restore beside the original.

With --read-only, the command itself serves the backup until you stop it. It needs no space for the data, and can run beside the ` +
		`original. See docs/guides/offsite-restore.md.

  cairn restore store s3://acme-backup --endpoint URL --access-key KEY --secret-key-file FILE --passphrase @FILE`
}

// Run is called by kong.
func (r *restoreStoreCmd) Run(ctx context.Context, d Deps) error {
	o, err := r.options(d)
	if err != nil {
		return err
	}
	if r.List {
		return r.list(ctx, d, &o)
	}
	cfg := r.Server
	if r.ReadOnly {
		return r.drill(ctx, d, cfg, o)
	}
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	drives, err := cfg.DriveList()
	if err == nil {
		err = errors.Join(rejectMinIORanges(cfg.Drives), rejectOtherStores(cfg.DataDir, drives)) // as the server will
	}
	if err != nil {
		return usage(err)
	}
	if d.BecomeOwner != nil {
		if err := d.BecomeOwner(&cfg); err != nil {
			return err
		}
	}
	done, err := restoreStore(ctx, d, cfg, o)
	if err != nil {
		return err
	}
	if r.JSON {
		return printJSON(d.Stdout, done)
	}
	showRestored(d, "restored", &done)
	terminal.Fprintf(d.Stdout, "Now start the server with the same settings. It serves immediately, and brings %s home from the bucket.\n",
		status.Bytes(done.HomeBytes))
	if cfg.InCluster() {
		terminal.Fprintln(d.Stdout, "Then let the other nodes join with empty drives: see 'cairn cluster token'.")
	}
	if cfg.RootAccessKey == "" {
		terminal.Fprintf(d.Stdout, "The store has new root credentials. To show them, run: %s\n", credentialsCommand(&cfg))
	} else {
		terminal.Fprintf(d.Stdout, "The store has the root credentials from %s. If these may have leaked, replace them before the start.\n",
			cfg.RootFrom())
	}
	_, err = terminal.Fprintln(d.Stdout,
		"Only the root credentials work at first. Users, lifecycle rules, events, replication and the backup wait for 'cairn confirm'.")
	return err
}

func (r *restoreStoreCmd) options(d Deps) (o restore.Options, err error) {
	rest, isURL := strings.CutPrefix(r.From, "s3://")
	at, err := repository.ParseLocation("site/" + rest)
	if !isURL || err != nil {
		return o, usage(fmt.Errorf("%q is not a bucket: specify s3://BUCKET or s3://BUCKET/PREFIX", r.From))
	}
	o = restore.Options{Bucket: at.Bucket, Prefix: at.Prefix, Drill: r.ReadOnly, Progress: tellBytes(d, "restoring the metadata")}
	o.Site = site.Site{
		Endpoint: strings.TrimRight(r.Endpoint, "/"), Region: r.SiteRegion, AccessKey: strings.TrimSpace(r.AccessKey),
		Plaintext: r.NoTLS || (strings.HasPrefix(r.Endpoint, "http:") && isLoopback(r.Endpoint)), VirtualHost: r.VirtualHost,
	}
	if strings.HasPrefix(r.Endpoint, "http:") && !o.Site.Plaintext {
		return o, usage(errors.New("without TLS, anyone on the network can see the requests: use an https endpoint, or allow that with --no-tls"))
	}
	if o.Site.CA, err = readCA(r.CA); err != nil {
		return o, usage(err)
	}
	if o.Site.SecretKey, err = readSecretKey(r.SecretFile); err != nil {
		return o, usage(err)
	}
	if r.TokenFile != "" {
		if o.Site.SessionToken, err = readSecretFile("--session-token-file", "session token", r.TokenFile); err != nil {
			return o, usage(err)
		}
	}
	if o.Passphrase, err = givenPassphrase(r.Passphrase); err != nil {
		return o, usage(err)
	}
	var writer repository.Writer
	if name, _, _ := strings.Cut(r.Round, "-"); writer.UnmarshalText([]byte(name)) == nil {
		o.Round = r.Round
		return o, nil
	}
	o.Before, err = d.readTime("--round", r.Round, timeRules{exact: true})
	return o, err
}

// siteDial returns how this command connects to providers.
func siteDial(d Deps) site.Dial {
	if d.Dial == nil {
		return nil
	}
	return func(ctx context.Context, addr string) (net.Conn, error) { return d.Dial(ctx, "tcp", addr) }
}

func restoreStore(ctx context.Context, d Deps, cfg config.Config, o restore.Options) (restore.Result, error) {
	if d.RestoreStore != nil {
		return d.RestoreStore(ctx, cfg, o)
	}
	done, err := core.RestoreStore(ctx, cfg, core.Env{Version: d.Version, Now: d.Now, DialSite: siteDial(d)}, o)
	if errs.Is(err, errs.InvalidArgument) {
		return done, usage(err)
	}
	return done, err
}

func showRestored(d Deps, verb string, done *restore.Result) {
	terminal.Fprintf(d.Stdout, "%s round %s, as of %s: %s, %s, %s\n", verb, done.Round, status.Moment(done.AsOf),
		status.Plural(done.Buckets, "bucket"), status.Plural(int(done.Versions), "version"), status.Bytes(done.Bytes))
	for _, note := range done.Notes {
		terminal.Fprintln(d.Stdout, note)
	}
}

func (r *restoreStoreCmd) list(ctx context.Context, d Deps, o *restore.Options) error {
	archive, err := restore.Open(ctx, o, siteDial(d), d.Now)
	if err != nil {
		return err
	}
	defer archive.Close()
	rounds, err := archive.List(ctx)
	if err != nil {
		return err
	}
	if r.JSON {
		return printJSON(d.Stdout, rounds)
	}
	show.RoundTable(d.Stdout, rounds)
	return nil
}

// drillConfig returns the settings of a drill. It takes directories and addresses only from the command line, because
// variables and configuration files on this machine may be those of the original.
func drillConfig(typed map[string]bool, given *config.Config) config.Config {
	const anyPort = "127.0.0.1:0"
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = "", anyPort, anyPort, config.ConsoleOff
	cfg.LogLevel, cfg.LogFormat, cfg.MemoryLimit = "error", given.LogFormat, given.MemoryLimit
	if completed := *given; completed.Complete() == nil { // as in 'cairn credentials', whose result must work
		cfg.RootAccessKey, cfg.RootSecretKey = completed.RootAccessKey, completed.RootSecretKey
	}
	for flag, to := range map[string][2]*string{
		"data-dir": {&cfg.DataDir, &given.DataDir}, "listen": {&cfg.Listen, &given.Listen}, "log-level": {&cfg.LogLevel, &given.LogLevel},
		"admin-listen": {&cfg.AdminListen, &given.AdminListen}, "console-listen": {&cfg.ConsoleListen, &given.ConsoleListen},
		"tls-cert": {&cfg.TLSCert, &given.TLSCert}, "tls-key": {&cfg.TLSKey, &given.TLSKey},
	} {
		if typed[flag] {
			*to[0] = *to[1]
		}
	}
	if typed["drive"] {
		cfg.Drives = given.Drives
	}
	return cfg
}

// drill restores the metadata, and serves it until ctx ends.
func (r *restoreStoreCmd) drill(ctx context.Context, d Deps, given config.Config, o restore.Options) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // a closed terminal must not leave the original's keys behind
	defer stop()
	cfg := drillConfig(d.selected.typed, &given)
	if cfg.DataDir == "" && len(cfg.Drives) > 0 {
		return usage(errors.New("the drives of a drill need a data directory that stays: add --data-dir, or leave out --drive"))
	}
	if cfg.DataDir == "" {
		if cfg.DataDir, err = os.MkdirTemp("", "cairn-drill-"); err != nil {
			return err
		}
		defer func(dir string) { err = errors.Join(err, os.RemoveAll(dir)) }(cfg.DataDir)
	}
	if err := cfg.Validate(); err != nil {
		return usage(err)
	}
	done, err := restoreStore(ctx, d, cfg, o)
	if err != nil {
		return err
	}
	root, _, err := cfg.Root()
	if err != nil {
		return err
	}
	cfg.Accounts, cfg.Region = done.Accounts, done.Region
	ctx = config.OnListening(ctx, func(l config.Listening) {
		served := cfg
		served.Listen = l.S3.String()
		r.showDrill(d, &served, root, &done)
	})
	return serve(ctx, d, cfg, newLogger(d.Stderr, &cfg), stopGrace)
}

// servedDrill is what restore store --read-only --json prints.
type servedDrill struct {
	*restore.Result
	Endpoint string `json:"endpoint"`
	DataDir  string `json:"data_dir"`
}

// showDrill prints the credentials only on a terminal, because they give access to all data.
func (r *restoreStoreCmd) showDrill(d Deps, cfg *config.Config, root config.Credentials, done *restore.Result) {
	if r.JSON {
		_ = printJSON(d.Stdout, servedDrill{done, endpoint(cfg), cfg.DataDir}) // Run reports incomplete output
		return
	}
	showRestored(d, "opened", done)
	terminal.Fprintf(d.Stdout, "The drill serves reads at %s until you press Ctrl-C. To fetch a bucket, use another terminal:\n\n",
		endpoint(cfg))
	if d.Terminal {
		terminal.Fprintf(d.Stdout, "%s", exports("    ", endpoint(cfg), cfg.Region, root))
	} else {
		terminal.Fprintf(d.Stdout, "    eval \"$(%s)\"\n", credentialsCommand(cfg))
	}
	terminal.Fprintf(d.Stdout, "    aws --endpoint-url %s s3 sync s3://BUCKET DIRECTORY\n", endpoint(cfg))
}
