package cli

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/storage/base/errs"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

// shareFileName is the file on each drive with its share of the key to the copies of the data directory.
const shareFileName = "keys.share"

type restoreKeysCmd struct {
	Server ownSettings `embed:""`
	From   []string    `arg:"" optional:"" name:"share" help:"In a cluster: files keys.share of other nodes' drives, or directories with them."`
	JSON   bool        `name:"json" help:"Print the result as JSON, for programs."`
}

// Help is shown under the usage line.
func (restoreKeysCmd) Help() string {
	return "Restores the secret files that are missing or damaged in a data directory " +
		"(identities.key, metadata.key, credentials.json; in a cluster node.json and node.pem). " +
		`Every drive has a sealed copy of them, which opens with a majority of the store's drives, or with fewer ` +
		`(docs/guides/encryption-keys.md). ` +
		`Intact files stay as they are.

A single-node store does this at each start. Use this command if all nodes of a cluster have lost their data directories, or one node did: copy the small file keys.share from the other nodes' drives, give this command the server's own flags or configuration file, then start the server. Repeat this on each node. The copied files together are as secret as the keys: delete them afterwards.

  cairn restore keys --config /etc/cairn/cairn.yaml /tmp/shares`
}

// restoredKeys is what restore keys --json prints.
type restoredKeys struct {
	Restored []string `json:"restored"`
	Lost     []string `json:"lost,omitempty"`
	Why      string   `json:"why,omitempty"`
}

// Run is called by kong.
func (r *restoreKeysCmd) Run(ctx context.Context, d Deps) error {
	cfg := r.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	shares, err := readShareFiles(r.From)
	if err != nil {
		return usage(err)
	}
	if err := prepareDataDir(ctx, d, &cfg); err != nil {
		return err
	}
	done, err := escrow.RestoreKeyFiles(vfsx.OS(), &cfg, shares)
	if errs.Is(err, errs.InvalidArgument) {
		return usage(err)
	}
	if err != nil {
		return err
	}
	if r.JSON {
		return printJSON(d.Stdout, restoredKeys{append([]string{}, done.Restored...), done.Lost, done.Why})
	}
	text := fmt.Sprintf("nothing to restore: %s has all files that the drives have copies of", cfg.DataDir)
	if len(done.Restored) > 0 {
		text = fmt.Sprintf("restored in %s: %s", cfg.DataDir, strings.Join(done.Restored, ", "))
	}
	if len(done.Restored) > 0 || len(done.Lost) == 0 {
		if _, err := terminal.Fprintln(d.Stdout, text); err != nil {
			return err
		}
	}
	if len(done.Lost) > 0 {
		return fmt.Errorf("cannot restore %s: %s", strings.Join(done.Lost, ", "), done.Why)
	}
	return nil
}

// prepareDataDir must be called before a command restores key files.
func prepareDataDir(ctx context.Context, d Deps, cfg *config.Config) error {
	if d.BecomeOwner != nil {
		if err := d.BecomeOwner(cfg); err != nil {
			return err
		}
	}
	return core.MakeWayForDrives(ctx, cfg, core.Env{Logger: newLogger(d.Stderr, cfg)})
}

// readShareFiles reads files keys.share, and those in directories: under any name, since those of several drives must
// have different ones.
func readShareFiles(paths []string) (files [][]byte, err error) {
	for _, path := range paths {
		names := []string{path}
		if entries, err := os.ReadDir(path); err == nil {
			names = nil
			for _, e := range entries {
				if e.Type().IsRegular() && strings.Contains(e.Name(), shareFileName) {
					names = append(names, filepath.Join(path, e.Name()))
				}
			}
			if len(names) == 0 {
				return nil, fmt.Errorf("%s has no file %s: copy it from the drives of other nodes", path, shareFileName)
			}
		}
		for _, name := range names {
			b, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			files = append(files, b)
		}
	}
	return files, nil
}

// bringBackKeys restores the secret files of a server's data directory before the first one that is missing would be
// generated.
func bringBackKeys(ctx context.Context, cfg *config.Config, logger *slog.Logger) (escrow.RestoreResult, error) {
	if err := core.MakeWayForDrives(ctx, cfg, core.Env{Logger: logger}); err != nil {
		return escrow.RestoreResult{}, err
	}
	done, err := escrow.RestoreKeyFiles(vfsx.OS(), cfg, nil)
	if err == nil && cfg.RootAccessKey == "" && slices.Contains(done.Lost, config.CredentialsFile) && !rejoins(cfg, done) {
		do := "Mount all drives and restart"
		const restore = "'cairn restore keys' with the files keys.share of other nodes' drives (docs/failures/lost-system-disk.md)"
		if cfg.InCluster() && slices.Contains(done.Lost, nodeFile) {
			do = "Start with a new join token from 'cairn cluster token' on another node. If the cluster is down, run " + restore
		} else if cfg.InCluster() {
			do = "Run " + restore
		}
		err = fmt.Errorf("the root credentials are missing in %s, and the copy on the drives cannot be opened: %s. %s, or restore an export with 'cairn keys import keys.json --passphrase @passphrase.txt', or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY",
			cfg.DataDir, done.Why, do)
	}
	return done, err
}

// rejoins reports whether a node that has lost its data directory is about to get the root credentials by joining.
func rejoins(cfg *config.Config, keys escrow.RestoreResult) bool {
	return cfg.JoinToken != "" && slices.Contains(keys.Lost, nodeFile)
}

// dropUnlessJoined removes root credentials that were generated only to be replaced in a join, if that has not happened.
// They would keep 'cairn restore keys' from restoring the cluster's.
func dropUnlessJoined(dataDir string, generated config.Credentials) {
	if keys, err := config.ReadCredentials(dataDir); err == nil && keys == generated {
		_ = os.Remove(filepath.Join(dataDir, config.CredentialsFile)) // status warns of credentials that differ
	}
}
