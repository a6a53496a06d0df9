package history

import (
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// TokenFile is the file in a node's data directory without which history cannot end early. Credentials must not be
// enough for that, because the root key also signs S3 requests. No response, backup or other node has its content.
const TokenFile = "purge.token"

const tokenBytes = 32

// ReadToken returns the content of the TokenFile in a data directory.
func ReadToken(fsys vfsx.FS, dataDir string) (string, error) {
	f, err := fsys.Open(filepath.Join(dataDir, TokenFile))
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 4*tokenBytes))
	return strings.TrimSpace(string(text)), err
}

// Token returns this node's token. It replaces one that is missing or truncated.
func (k *Keeper) Token() (string, error) {
	k.tokenMu.Lock()
	defer k.tokenMu.Unlock()
	token, err := ReadToken(k.FS, k.DataDir)
	if len(token) == 2*tokenBytes || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return token, err
	}
	var random [tokenBytes]byte
	if _, err := io.ReadFull(k.Rand, random[:]); err != nil {
		return "", err
	}
	token = hex.EncodeToString(random[:])
	return token, vfsx.ReplacePrivateFile(k.FS, filepath.Join(k.DataDir, TokenFile), []byte(token+"\n"))
}

// CheckToken returns AccessDenied unless token is this node's.
func (k *Keeper) CheckToken(token string) error {
	want, err := k.Token()
	if err == nil && subtle.ConstantTimeCompare([]byte(token), []byte(want)) != 1 {
		return errs.Newf(errs.AccessDenied, "", "", "ending history early needs the file %s of the node that gets the request: run the command on that node, with its --data-dir", TokenFile)
	}
	return err
}
