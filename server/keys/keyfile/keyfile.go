// Package keyfile encrypts keys with a passphrase, for exports and for off-site repositories.
package keyfile

import (
	"bytes"
	"crypto/rand"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"

	"cairn/storage/codec/seal"
)

// savedKeys is a file of saved keys: sealed with the Argon2id hash of a passphrase.
type savedKeys struct {
	Format  int    `json:"cairn_keys"` // 1
	Salt    []byte `json:"salt"`
	Passes  uint32 `json:"passes"`
	MiB     uint32 `json:"mib"`
	Threads uint8  `json:"threads"`
	Sealed  []byte `json:"sealed"`
}

const (
	savedFormat  = 1
	savedPurpose = "cairn keys backup"
	codeBytes    = 20 // of a generated passphrase
)

func (f *savedKeys) key(passphrase string) seal.Key {
	return seal.Key(argon2.IDKey([]byte(passphrase), f.Salt, f.Passes, f.MiB<<10, f.Threads, uint32(len(seal.Key{}))))
}

// Seal seals keys with a passphrase.
func Seal(text []byte, passphrase string) ([]byte, error) {
	f := savedKeys{Format: savedFormat, Salt: make([]byte, 16), Passes: 3, MiB: 64, Threads: 4}
	rand.Read(f.Salt) // never fails
	f.Sealed = f.key(passphrase).Seal(text, savedPurpose)
	out, err := json.MarshalIndent(&f, "", "  ")
	return append(out, '\n'), err
}

// Open opens a result of Seal. The bounds keep a foreign file from taking all memory.
func Open(file []byte, passphrase string) ([]byte, error) {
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
	forms := []string{passphrase, norm.NFC.String(passphrase), norm.NFD.String(passphrase), asGenerated(passphrase)}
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

// NewPassphrase returns a random passphrase that is easy to copy by hand.
func NewPassphrase() string {
	b := make([]byte, codeBytes)
	rand.Read(b) // never fails
	return inGroups(base32.StdEncoding.EncodeToString(b))
}

// asGenerated corrects the case and the separators of a generated passphrase that was copied by hand. It returns others as they are.
func asGenerated(passphrase string) string {
	code := strings.ToUpper(strings.NewReplacer("-", "", " ", "").Replace(passphrase))
	if len(code) != base32.StdEncoding.EncodedLen(codeBytes) {
		return passphrase
	}
	return inGroups(code)
}

func inGroups(code string) string {
	var parts []string
	for ; code != ""; code = code[4:] {
		parts = append(parts, code[:4])
	}
	return strings.Join(parts, "-")
}
