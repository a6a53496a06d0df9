package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"

	"cairn/server/admin"
	"cairn/server/monitoring/doctor"
	"cairn/storage/base/terminal"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
)

// savedKeys is a file of saved keys: sealed with what argon2id makes of a passphrase.
type savedKeys struct {
	Format  int    `json:"cairn_keys"` // 1
	Salt    []byte `json:"salt"`
	Passes  uint32 `json:"passes"`
	MiB     uint32 `json:"mib"`
	Threads uint8  `json:"threads"`
	Sealed  []byte `json:"sealed"`
}

const (
	savedFormat   = 1
	savedPurpose  = "cairn keys backup"
	savedBytesMax = 64 << 20
	codeBytes     = 20 // of a generated code
)

func (f *savedKeys) key(passphrase string) seal.Key {
	return seal.Key(argon2.IDKey([]byte(passphrase), f.Salt, f.Passes, f.MiB<<10, f.Threads, uint32(len(seal.Key{}))))
}

// saveKeys seals keys with a passphrase.
func saveKeys(text []byte, passphrase string) ([]byte, error) {
	f := savedKeys{Format: savedFormat, Salt: make([]byte, 16), Passes: 3, MiB: 64, Threads: 4}
	rand.Read(f.Salt) // never fails
	f.Sealed = f.key(passphrase).Seal(text, savedPurpose)
	out, err := json.MarshalIndent(&f, "", "  ")
	return append(out, '\n'), err
}

// loadKeys opens what saveKeys has sealed. The bounds keep a file from somewhere from taking all memory.
func loadKeys(file []byte, passphrase string) ([]byte, error) {
	var f savedKeys
	err := json.Unmarshal(file, &f)
	if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) && bytes.Contains(file, []byte(`"cairn_keys"`)) {
		before := bytes.TrimSpace(file[:max(0, syntax.Offset-1)])
		line := 1 + bytes.Count(before, []byte("\n"))
		if bytes.HasSuffix(before, []byte(",")) && file[syntax.Offset-1] == '}' {
			return nil, fmt.Errorf("this file was changed after the export: remove the comma before } in line %d", line)
		}
		return nil, fmt.Errorf("this file was changed or cut off after the export, near line %d: %w", line, err)
	}
	if err != nil || f.Format == 0 {
		return nil, errors.New("this file was not created by 'cairn keys export'")
	}
	if f.Format != savedFormat || f.Passes < 1 || f.Passes > 100 || f.MiB < 1 || f.MiB > 1024 || f.Threads < 1 || len(f.Salt) < 8 {
		return nil, errors.New("this file was created by a newer version, or is damaged")
	}
	// Systems store letters such as ü as one character or as two, and the file has the form that was used for it.
	forms := []string{passphrase, norm.NFC.String(passphrase), norm.NFD.String(passphrase)}
	for i, form := range forms {
		if slices.Contains(forms[:i], form) {
			continue
		}
		if text, err := f.key(form).Open(f.Sealed, savedPurpose); err == nil {
			return text, nil
		}
	}
	return nil, errors.New("the passphrase is wrong, or the file is damaged")
}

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
	file, err := saveKeys(text, passphrase)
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
	b := make([]byte, codeBytes)
	rand.Read(b) // never fails
	code := base32.StdEncoding.EncodeToString(b)
	var parts []string
	for ; code != ""; code = code[4:] {
		parts = append(parts, code[:4])
	}
	return strings.Join(parts, "-"), true, nil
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
	text, err := loadKeys(file, passphrase)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
