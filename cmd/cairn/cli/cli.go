// Package cli implements the commands of the cairn binary. commands.go lists them.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Deps contains the dependencies of the commands.
type Deps struct {
	Version string
	Stdout  io.Writer
	Stderr  io.Writer
	// Terminal says that Stdout is one, where people read, and not a file or a log.
	Terminal bool
	// Ask is the terminal of a person who can be asked, nil if a script runs the command.
	Ask io.Reader
	Now func() time.Time
	// Dial makes the connections to servers; nil: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Executable is the binary that dev starts as each node; empty is the one that runs.
	Executable string
	// Installed is the configuration file of the service that a package installs.
	Installed string
	// Contexts is the directory of the user's contexts.
	Contexts string
	// Serve runs a server until ctx ends and all is stopped.
	Serve func(ctx context.Context, cfg config.Config, logger *slog.Logger) error
	// VerifyOffline checks the drive directories of a store that no server has open.
	VerifyOffline func(ctx context.Context, cfg config.Config, progress func(status.Progress)) (status.Report, error)
	// RestoreMetadata recreates the metadata of a stopped store.
	RestoreMetadata func(ctx context.Context, cfg config.Config, from *backup.Backup, wish backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error)
	// RestoreStore creates a store from an off-site round. Nil: core.RestoreStore does, on this machine's disks.
	RestoreStore func(ctx context.Context, cfg config.Config, o restore.Options) (restore.Result, error)
	// BecomeOwner gives root's rights up for those of the user that the server runs as. Nil: nothing does.
	BecomeOwner func(cfg *config.Config) error
	// GiveToOwner gives a file that root has written to that user. It may be nil.
	GiveToOwner func(cfg *config.Config, path string) error
	// RecoverOffline examines the remaining metadata in the drive directories of a store that no server has open and,
	// unless it only plans, continues with that metadata.
	RecoverOffline func(ctx context.Context, cfg config.Config, from string, lost []string, planned bool) (status.RecoverPlan, error)

	output   *output
	json     bool // the command line has --json
	selected selection
	message  *message // nil unless the command prints one
	unsent   *string  // see admin.Client.Unsent
}

// exitPanic carries kong's wish to exit (after --help) up to Run.
type exitPanic int

// codedError is an error with an exit code other than ExitFailed.
type codedError struct {
	code int
	err  error // nil prints nothing
}

func (e *codedError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *codedError) Unwrap() error { return e.err }

func usage(err error) error {
	if err == nil {
		return nil
	}
	return &codedError{ExitUsage, err}
}

// Run executes the command line args (without the program's name) and returns the exit code.
func Run(ctx context.Context, args []string, d Deps) (code int) {
	out := &output{w: d.Stdout}
	d.Stdout, d.output, d.json = out, out, wantsJSON(args)
	err := out.whole(execute(ctx, args, d))
	code = report(err, d.Stderr)
	if d.json {
		printJSONError(err, out, d.Stderr)
	}
	return code
}

// execute is Run without the check that the output was complete.
func execute(ctx context.Context, args []string, d Deps) (err error) {
	defer func() {
		if p := recover(); p != nil {
			e, ok := p.(exitPanic)
			if !ok {
				panic(p)
			}
			if err = nil; e != ExitOK {
				err = &codedError{code: int(e)}
			}
		}
	}()
	if len(args) == 0 {
		args = []string{"--help"}
	}
	if one := grammar(args); one != nil {
		parser, err := newParser(ctx, d, one)
		if err != nil {
			return err
		}
		if args = respell(parser, args); misplaced(parser, args) == nil {
			if parsed, err := parser.Parse(args); err == nil {
				return runParsed(ctx, parsed, d)
			}
		}
	}
	parser, err := newParser(ctx, d, &commands{})
	if err != nil {
		return err
	}
	args = respell(parser, args)
	var parsed *kong.Context
	if err = misplaced(parser, args); err == nil {
		parsed, err = parser.Parse(args)
	}
	if err != nil {
		return usage(explainUsage(parser, args, err))
	}
	return runParsed(ctx, parsed, d)
}

func runParsed(ctx context.Context, parsed *kong.Context, d Deps) (err error) {
	if err := rejectEmpty(parsed); err != nil {
		return usage(err)
	}
	if err := rejectRepeated(parsed); err != nil {
		return usage(err)
	}
	if d.selected, err = selectStore(parsed, d); err != nil {
		return usage(err)
	}
	run := func(d Deps) error {
		if err := confirm(ctx, parsed, d); err != nil {
			return err
		}
		if takesAccessAway(parsed.Selected()) {
			return awaitingSecondary(d, func(d Deps) error { return parsed.Run(d) })
		}
		return parsed.Run(d)
	}
	if d.output.shape = shapeOf(parsed.Selected()); d.output.shape == jsonMessage {
		return printMessage(d, run)
	}
	return d.selected.inError(parsed.Selected(), run(d))
}

func newParser(ctx context.Context, d Deps, grammar any) (*kong.Kong, error) {
	options := append(config.Options(), kong.Name("cairn"), kong.Description(description+exitCodeHelp()), kong.Vars{"version": "cairn " + d.Version},
		kong.Writers(d.Stdout, d.Stderr), kong.Exit(func(code int) { panic(exitPanic(code)) }),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, NoExpandSubcommands: true}), kong.Help(printHelp),
		kong.BindTo(ctx, (*context.Context)(nil)), kong.Bind(d), installedConfig(d.Installed))
	return kong.New(grammar, options...)
}

// misplaced rejects flags of a command that precede the command, and long flags with one dash. The parser would take
// the first letter of such a flag as a flag and the rest as its value, so -data-dir=/srv would create a directory
// "ata-dir=".
func misplaced(parser *kong.Kong, args []string) error {
	ofCommand := map[string]bool{} // false: it is valid without a command
	for _, leaf := range parser.Model.Leaves(false) {
		for _, f := range leaf.Flags {
			for _, name := range append([]string{f.Name}, f.Aliases...) {
				ofCommand[name] = true
			}
		}
	}
	for _, f := range parser.Model.Flags {
		ofCommand[f.Name] = false
	}
	for i, arg := range args {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		behind, known := ofCommand[name]
		switch {
		case arg == "--":
			return nil
		case i == 1 && args[0] == "server" && !strings.HasPrefix(arg, "-"): // as other stores take it
			return fmt.Errorf("unexpected argument %s, did you mean --data-dir %s?", arg, arg)
		case !known || !strings.HasPrefix(arg, "-"):
		case !strings.HasPrefix(arg, "--"):
			return fmt.Errorf("unknown flag -%s, did you mean --%s?", name, name)
		case i == 0 && behind:
			return fmt.Errorf("--%s must follow a command, for example 'cairn status --%s'", name, name)
		}
	}
	return nil
}

// below returns the subcommands called word, for users who omit the parent command: cairn tail. (For misspelled
// commands, the parser suggests the nearest.)
func below(parser *kong.Kong, word string) string {
	var found []string
	for _, leaf := range parser.Model.Leaves(true) {
		if leaf.Name == word {
			found = append(found, fmt.Sprintf("%q", leaf.FullPath()))
		}
	}
	if len(found) == 0 || slices.ContainsFunc(parser.Model.Children, func(n *kong.Node) bool { return n.Name == word }) {
		return ""
	}
	return strings.Join(found, " or ")
}

func report(err error, stderr io.Writer) int {
	if err == nil {
		return ExitOK
	}
	code := ExitFailed
	if coded, ok := errors.AsType[*codedError](err); ok {
		code = coded.code
	}
	indent := "  " // an error has a line for each cause, but a line feed can also be part of a key
	if code == ExitUsage {
		indent = ""
	}
	if text := err.Error(); text != "" {
		terminal.Fprintf(stderr, "cairn: %s\n", terminal.Indent(text, indent))
	}
	return code
}

type versionCmd struct {
	messageFlag `embed:""`
}

// Run is called by kong.
func (versionCmd) Run(d Deps) error {
	d.setResult(map[string]any{"version": d.Version})
	_, err := terminal.Fprintf(d.Stdout, "cairn %s\n", d.Version)
	return err
}

// adminFlags find the server to ask. Except for the context, each is the server's own flag.
type adminFlags struct {
	File        config.FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" help:"The server's configuration file."`
	DataDir     string          `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" help:"The server's data directory, which contains credentials.json (default ${data_dir})."`
	AdminListen adminAddress    `name:"admin-listen" aliases:"admin" env:"CAIRN_ADMIN_LISTEN" default:"${admin_listen}" placeholder:"HOST:PORT|URL" help:"The server's admin address. By default, the one in its data directory, or ${admin_listen}. Also: --admin."`

	TLSCert         string `name:"tls-cert" env:"CAIRN_TLS_CERT" hidden:"" help:"The server's certificate, which is trusted under any name."`
	connectionFlags `embed:""`
	contextFlag     `embed:""`
}

func (f *adminFlags) client(d Deps) (*admin.Client, error) {
	if d.remote() {
		return d.selected.context.client(d)
	}
	cfg := config.Default()
	cfg.File, cfg.DataDir = f.File, f.DataDir
	if err := cfg.Complete(); err != nil {
		return nil, usage(err)
	}
	return newClient(d, &cfg, f.AdminListen)
}

// newClient makes a client with the root keys; it never makes keys.
func newClient(d Deps, cfg *config.Config, at adminAddress) (*admin.Client, error) {
	keys, err := rootCredentials(cfg)
	if err != nil {
		return nil, err
	}
	client := localClient(d, cfg, at)
	client.AccessKey, client.SecretKey, client.KeysFrom = keys.AccessKey, keys.SecretKey, cfg.RootFrom()
	return client, nil
}

func rootCredentials(cfg *config.Config) (config.Credentials, error) {
	if cfg.RootAccessKey != "" {
		return config.Credentials{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}, nil
	}
	keys, err := storedCredentials(cfg)
	if isDiskError(err) {
		return keys, fmt.Errorf("cannot read the root credentials: %w. %s", err, credentialsOnDrives)
	}
	if err != nil {
		return keys, fmt.Errorf("cannot read the root credentials: %w; specify the server's data directory with --data-dir, or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY%s", err, elsewhere(cfg))
	}
	return keys, nil
}

// withClient calls fn with a client and the usual timeout, and adds advice to its error.
func (f *adminFlags) withClient(ctx context.Context, d Deps, fn func(context.Context, *admin.Client) error) error {
	client, err := f.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := fn(ctx, client); err != nil {
		return explain(client, err)
	}
	return nil
}
