package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type keysImportCmd struct {
	Server      ownSettings `embed:""`
	contextFlag `embed:""`
	File        string `arg:"" name:"file" help:"A file created by 'cairn keys export'."`
	Passphrase  string `name:"passphrase" required:"" placeholder:"@FILE|-|env:VAR" help:"Where to read the file's passphrase."`

	messageFlag `embed:""`

	sealKeyFile string
}

// Help is shown under the usage line.
func (keysImportCmd) Help() string {
	return `Restores missing keys. Existing keys do not change.

If the server is not running, the command restores the secret files of its data directory, and a missing --seal-key-file. Use the server's own flags or configuration file, so that it finds the drives. One drive is enough.`
}

// Validate is called by kong before Config's, which would reject a seal key file that is yet to be restored.
func (i *keysImportCmd) Validate() error {
	if path := i.Server.Config.SealKeyFile; path != "" {
		i.sealKeyFile, i.Server.Config.SealKeyFile = path, ""
	}
	return nil
}

// Run is called by kong.
func (i *keysImportCmd) Run(ctx context.Context, d Deps) error {
	text, err := readExport(i.File, i.Passphrase)
	if err != nil {
		return err
	}
	cfg := i.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	var client *admin.Client
	if d.remote() {
		client, err = d.selected.context.client(d)
	} else {
		client, err = newClient(d, &cfg, i.Server.Admin)
	}
	if err == nil {
		err = importIntoServer(ctx, d, client, text)
	}
	if d.remote() || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	cfg.SealKeyFile = i.sealKeyFile
	return importIntoDataDir(ctx, d, &cfg, text, err)
}

func importIntoServer(ctx context.Context, d Deps, client *admin.Client, export []byte) error {
	done, err := client.ImportKeys(ctx, export)
	if err != nil {
		return explain(client, err)
	}
	if done.Ring {
		fmt.Fprintln(d.Stdout, "the store can decrypt its keys again; they are now encrypted with the current seal key")
	}
	for _, part := range []struct {
		what string
		keys []string
	}{{"restored", done.Added}, {"already exists", done.There}, {"not changed: a different key has this ID", done.Refused}} {
		for _, k := range part.keys {
			terminal.Fprintf(d.Stdout, "%-36s %s\n", k, part.what)
		}
	}
	return nil
}

// importIntoDataDir restores the files that a start needs. noServer says why no server could be asked.
func importIntoDataDir(ctx context.Context, d Deps, cfg *config.Config, export []byte, noServer error) error {
	keys, err := escrow.StartKeysOf(export)
	if err != nil {
		return err
	}
	if keys.Store == "" {
		return fmt.Errorf("%w. This export contains only master keys, so it needs a running server", noServer)
	}
	if err := keys.CheckDrives(vfsx.OS(), cfg); err != nil {
		return errors.Join(err, noServer)
	}
	wroteSealKey, err := restoreSealKey(d, cfg, &keys)
	if err != nil {
		return err
	}
	if err := prepareDataDir(ctx, d, cfg); err != nil {
		return err
	}
	done, err := keys.Restore(vfsx.OS(), cfg)
	if len(done.Restored) > 0 {
		terminal.Fprintf(d.Stdout, "restored in %s: %s\n", cfg.DataDir, strings.Join(done.Restored, ", "))
	}
	switch {
	case err != nil:
		return err
	case len(done.Lost) > 0:
		return fmt.Errorf("cannot restore %s, because the export does not open the copy on the drives. Use the latest export, or restore them from the drives: %s", strings.Join(done.Lost, ", "), done.Why)
	case len(done.Restored) == 0 && !wroteSealKey:
		return fmt.Errorf("no key file is missing in %s, and only a running server can import master keys: %w", cfg.DataDir, noServer)
	}
	_, err = fmt.Fprintln(d.Stdout, "Start the server now.")
	return err
}

// restoreSealKey writes the operator's seal keys to the configured file, if that is missing. It runs before root's
// rights are given up, because the server's user often cannot write to that directory.
func restoreSealKey(d Deps, cfg *config.Config, keys *escrow.StartKeys) (wrote bool, err error) {
	own, err := cfg.SealKeys()
	switch {
	case len(keys.SealKeys) == 0 || slices.Contains(own, keys.SealKeys[0]):
		return false, err
	case err == nil && len(own) == 0:
		return false, usage(errors.New("the store has a seal key of your own: specify its file with --seal-key-file. If that file does not exist, this command restores it"))
	case err == nil:
		fmt.Fprintln(d.Stderr, "The export has another seal key than the configured one. To restore it, specify a new file with --seal-key-file.")
		return false, nil
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	}
	var text []byte
	for _, key := range keys.SealKeys {
		text = fmt.Appendf(text, "%x\n", key[:])
	}
	missing, err := keys.MissingSealKey(vfsx.OS(), cfg)
	if err != nil {
		return false, err
	}
	if missing != "" { // the older key still opens the store if the newer one was only configured
		older := cfg.SealKeyFile + ".older"
		return false, errors.Join(fmt.Errorf("the export is outdated: it lacks the seal key %s, which the drives were last used with. Use a newer export. If you have none, try its older key with --seal-key-file %s", missing, older),
			writeSealKey(d, cfg, older, text))
	}
	if err := writeSealKey(d, cfg, cfg.SealKeyFile, text); err != nil {
		return false, err
	}
	terminal.Fprintf(d.Stdout, "restored your seal key: %s\n", cfg.SealKeyFile)
	return true, nil
}

func writeSealKey(d Deps, cfg *config.Config, path string, text []byte) error {
	if err := writeNew(path, text); err != nil {
		return err
	}
	if d.GiveToOwner != nil {
		if err := d.GiveToOwner(cfg, path); err != nil {
			return err
		}
	}
	return vfsx.SyncDir(vfsx.OS(), filepath.Dir(path))
}
