package config

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"cairn/storage/base/textfile"
	"cairn/storage/codec/seal"
)

// SealCredential is the name under which systemd hands a seal key over (LoadCredential=, LoadCredentialEncrypted=).
const SealCredential = "cairn.seal-key"

// sealKeysMax is how many seal keys may be given: those of now and some before.
const sealKeysMax = 16

// SealKeys are the keys with which the operator seals all others, the one of now first: of --seal-key-file, of
// CAIRN_SEAL_KEY, or a credential of systemd. None: the store uses its own.
func (c *Config) SealKeys() ([]seal.Key, error) {
	text, from := os.Getenv("CAIRN_SEAL_KEY"), "CAIRN_SEAL_KEY"
	path := c.SealKeyFile
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); path == "" && text == "" && dir != "" {
		if there := filepath.Join(dir, SealCredential); exists(there) {
			path = there
		}
	}
	if _, set := os.LookupEnv("CAIRN_SEAL_KEY"); set && text == "" && path == "" { // the store would generate a key, and keep it on its drives
		return nil, errors.New("CAIRN_SEAL_KEY is empty: set it to the seal key, or unset it")
	}
	if path != "" {
		read, err := textfile.Read(path)
		if err != nil {
			return nil, fmt.Errorf("the seal key: %w. Put the file back, "+
				"or restore it from an export with 'cairn keys import keys.json --passphrase @passphrase.txt'", err)
		}
		text, from = read, path
	}
	if text == "" && path == "" {
		return nil, nil
	}
	return parseSealKeys(text, from)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// parseSealKeys reads one key a line, or several with commas between. Errors never show one.
func parseSealKeys(text, from string) (keys []seal.Key, err error) {
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' || r == ',' }) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		b, err := hex.DecodeString(line)
		if err != nil {
			b, err = base64.StdEncoding.DecodeString(line)
		}
		if err != nil || len(b) != len(seal.Key{}) {
			return nil, fmt.Errorf("%s: a seal key is 32 random bytes as 64 hex digits or in base64, one a line: 'openssl rand -hex 32' makes one", from)
		}
		keys = append(keys, seal.Key(b))
	}
	if len(keys) == 0 || len(keys) > sealKeysMax {
		return nil, fmt.Errorf("%s has %d seal keys: specify the current one, followed by older ones that may still be needed, up to %d in all", from, len(keys), sealKeysMax)
	}
	return keys, nil
}
