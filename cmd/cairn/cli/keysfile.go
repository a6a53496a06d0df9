package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"cairn/server/admin"
	"cairn/server/keys/keyfile"
	"cairn/server/monitoring/doctor"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

const savedBytesMax = 64 << 20

type keysExportCmd struct {
	Flags      adminFlags `embed:""`
	File       string     `arg:"" name:"file" help:"The new file. It must not exist yet."`
	Key        []string   `name:"key" placeholder:"KEY" help:"Export only this key. Repeat it for more (default: all keys)."`
	Passphrase string     `name:"passphrase" placeholder:"@FILE|-|env:VAR" help:"Where to read the passphrase that encrypts the file. Without it, cairn generates one and shows it."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (keysExportCmd) Help() string {
	return `The file and its passphrase together give access to everything that the keys encrypt. Store them in different places, and not on the drives. An export of all keys contains everything that opens the drives, including your own seal key.`
}

// Run is called by kong.
func (e *keysExportCmd) Run(ctx context.Context, d Deps) error {
	passphrase, drawn, err := e.passphrase()
	if err != nil {
		return err
	}
	client, err := e.Flags.client(d)
	if err != nil {
		return err
	}
	dir := filepath.Dir(e.File)
	place := &admin.ExportFile{Boot: doctor.Machine(vfsx.OS()), Disks: string(doctor.DisksOf(vfsx.OS(), dir))}
	text, receipt, err := client.ExportKeys(ctx, e.Key, place)
	if err != nil {
		return explain(client, err)
	}
	file, err := keyfile.Seal(text, passphrase)
	if err != nil {
		return err
	}
	if err := writeNew(e.File, file); err != nil {
		return err
	}
	_ = vfsx.SyncDir(vfsx.OS(), dir) // some removable media and shares cannot do that
	terminal.Fprintf(d.Stdout, "exported the keys to %s\n", e.File)
	var in struct {
		Damaged []string `json:"damaged"`
	}
	if err := json.Unmarshal(text, &in); err == nil && len(in.Damaged) > 0 {
		terminal.Fprintf(d.Stdout, "\n  WARNING: these keys are damaged, so they are missing or incomplete in the file: %s\nRestore them from an older file with 'cairn keys import keys.json --passphrase @passphrase.txt'.\n", strings.Join(in.Damaged, ", "))
	}
	if drawn {
		d.setResult(map[string]any{"passphrase": passphrase})
		terminal.Fprintf(d.Stdout, "\n  passphrase  %s\n\nIt is not shown again, and without it the file is useless. Store it in a different place.\n", passphrase)
	}
	if strings.HasPrefix(place.Disks, "tmpfs:") {
		terminal.Fprintf(d.Stdout, "\n  WARNING: the file is only in memory. Copy it to another machine now.\n")
	}
	if receipt != nil && receipt.Endangered {
		terminal.Fprintf(d.Stdout, "\n  WARNING: the file would be lost with a disk that has a drive or the keys, so cairn does not count it as saved.\nExport to another disk, or to /dev/shm and copy the file from there to another machine.\n")
	} else if receipt != nil {
		d.afterOutput(func() { // without its passphrase, the file is useless
			if err := client.ConfirmExport(ctx, receipt); err != nil {
				terminal.Fprintf(d.Stderr, "The file is complete, but the store could not record that, and will ask for another export: %v\n", err)
			}
		})
	}
	return nil
}

func (e *keysExportCmd) passphrase() (text string, drawn bool, err error) {
	if e.Passphrase != "" {
		text, err = givenPassphrase(e.Passphrase)
		return text, false, err
	}
	return keyfile.NewPassphrase(), true, nil
}

func givenPassphrase(from string) (string, error) {
	text, err := readSecret(from, os.Stdin)
	if errors.Is(err, errNoSecret) {
		return "", usage(errors.New("--passphrase: want @FILE, - (standard input) or env:VARIABLE, since a list of processes would show the passphrase itself"))
	}
	if err != nil {
		return "", fmt.Errorf("--passphrase: %w", err)
	}
	return text, nil
}

// writeNew writes a file that only its owner can read, durably.
func writeNew(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(path) // half of a backup is none
	}
	return err
}

// readExport reads and decrypts a file of 'cairn keys export'.
func readExport(path, passphraseFrom string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	file, err := io.ReadAll(io.LimitReader(f, savedBytesMax))
	if err != nil {
		return nil, err
	}
	passphrase, err := givenPassphrase(passphraseFrom)
	if err != nil {
		return nil, err
	}
	text, err := keyfile.Open(file, passphrase)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
