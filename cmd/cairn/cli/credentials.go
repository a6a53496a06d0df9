package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type credentialsCmd struct {
	Server      ownSettings `embed:""`
	contextFlag `embed:""`
	JSON        bool `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (credentialsCmd) Help() string {
	return `Shows the root credentials of a server, their location, and the lines that configure aws-cli. The server does not have to run. Use the server's own flags or configuration file, and run the command as the server's user:

  cairn credentials --config /etc/cairn/cairn.yaml
  eval "$(cairn credentials)"                    sets the variables in this shell`
}

// shownCredentials is what credentials --json prints.
type shownCredentials struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Endpoint  string `json:"endpoint"`
	Region    string `json:"region"`
	From      string `json:"from"` // the file that holds the keys, or the variables
}

// Run is called by kong.
func (c *credentialsCmd) Run(ctx context.Context, d Deps) error {
	if d.remote() {
		return c.showContext(ctx, d)
	}
	cfg := c.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	useLocalS3(d, &cfg)
	keys, from := config.Credentials{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}, cfg.RootFrom()
	kept, err := storedCredentials(&cfg)
	if keys.AccessKey == "" {
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("no root credentials in %s: the server generates them on its first start. Specify its data directory with --data-dir, or its configuration file with --config%s", filepath.Dir(from), elsewhere(&cfg))
		}
		if _, retired := errors.AsType[*config.RetiredError](err); retired {
			return fmt.Errorf("%w: run this command with the same variables or --config", err)
		}
		if err != nil {
			return err
		}
		keys = kept
	}
	address := endpoint(&cfg)
	if server := localAdmin(d, &cfg, keys); server != nil {
		address = cmp.Or(printedPublicURL(ctx, d, server), address)
	}
	if c.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(shownCredentials{keys.AccessKey, keys.SecretKey, address, cfg.Region, from})
	}
	// All but the lines for aws-cli is a comment, so that a shell can take in the whole.
	terminal.Fprintf(d.Stdout, "# The root credentials, from %s%s\n#\n#     access key  %s\n#     secret key  %s\n#\n", from, elsewhere(&cfg), keys.AccessKey, keys.SecretKey)
	if err == nil && kept != keys {
		terminal.Fprintf(d.Stdout, "# %s contains different credentials. A server with the credentials above removes them.\n",
			filepath.Join(cfg.DataDir, config.CredentialsFile))
	}
	terminal.Fprintf(d.Stdout, "%s", exports("", address, cfg.Region, keys))
	return nil
}

// credentialsOnDrives is the advice for a data directory on a broken disk.
const credentialsOnDrives = "The drives have a copy: specify the server's configuration file with --config, " +
	"or give its --drive flags to 'cairn credentials', and set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY"

// storedCredentials returns the root credentials in the data directory. If its disk is broken or missing, they come
// from the configured drives.
func storedCredentials(cfg *config.Config) (config.Credentials, error) {
	keys, err := config.ReadCredentials(cfg.ServerDir())
	if len(cfg.Drives) > 0 && (isDiskError(err) || errors.Is(err, fs.ErrNotExist)) {
		if copied, found := escrow.CredentialsOfDrives(vfsx.OS(), cfg); found {
			return copied, nil
		}
	}
	return keys, err
}

func isDiskError(err error) bool {
	_, ofFile := errors.AsType[*fs.PathError](err)
	return ofFile && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.ENOTDIR)
}

func (c *credentialsCmd) showContext(ctx context.Context, d Deps) error {
	s3, err := d.selected.context.s3(ctx, d)
	if err != nil {
		return err
	}
	keys, from := config.Credentials{AccessKey: s3.Keys.AccessKey, SecretKey: s3.Keys.SecretKey}, contextSource+d.selected.context.Name
	address := new(s3Flags).urlForOthers(ctx, d, s3)
	if c.JSON {
		return printJSON(d.Stdout, shownCredentials{keys.AccessKey, keys.SecretKey, address, s3.Region, from})
	}
	_, err = terminal.Fprintf(d.Stdout, "# The credentials of %s\n%s", from, exports("", address, s3.Region, keys))
	return err
}

// exports are the lines that have aws-cli and the SDKs use the server.
func exports(indent, endpoint, region string, keys config.Credentials) terminal.Formatted {
	return terminal.Formatted(fmt.Sprintf("%sexport AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s\n%sexport AWS_ENDPOINT_URL=%s AWS_DEFAULT_REGION=%s\n",
		indent, quote(keys.AccessKey), quote(keys.SecretKey), indent, quote(endpoint), quote(terminal.Escape(region))))
}

// credentialsCommand shows the root credentials that the server keeps in its data directory.
func credentialsCommand(cfg *config.Config) string {
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		dir = cfg.DataDir
	}
	if file := cfg.File.Path(); file != "" {
		if abs, err := filepath.Abs(file); err == nil {
			file = abs
		}
		return fmt.Sprintf("cairn credentials --data-dir %s --config %s", quote(dir), quote(file))
	}
	if cfg.Listen != config.Default().Listen {
		return fmt.Sprintf("cairn credentials --data-dir %s --listen %s", quote(dir), quote(cfg.Listen))
	}
	return fmt.Sprintf("cairn credentials --data-dir %s", quote(dir))
}

// elsewhere names other directories on this machine that a user who specified none may mean, as the end of a sentence.
func elsewhere(cfg *config.Config) string {
	if cfg.File.Path() != "" || filepath.Clean(cfg.DataDir) != filepath.Clean(config.Default().DataDir) {
		return ""
	}
	var there []string
	for _, place := range []struct{ file, flag string }{
		{filepath.Join(devDataDir, config.CredentialsFile), "--data-dir " + devDataDir},
		{"/etc/cairn/cairn.yaml", "--config /etc/cairn/cairn.yaml"}, // of the service
	} {
		if _, err := os.Stat(place.file); err == nil {
			there = append(there, place.flag)
		}
	}
	switch len(there) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" (there is also a server with %s)", there[0])
	}
	return fmt.Sprintf(" (there is also a server with %s and one with %s)", there[0], there[1])
}

// quote has a shell take text as it is.
func quote(text string) string {
	if regexp.MustCompile(`^[A-Za-z0-9_./:=@%+,-]+$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
