package history

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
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

// CheckToken returns AccessDenied unless token is this node's, and the node may end the bucket's history early.
func (k *Keeper) CheckToken(ctx context.Context, bucket, token string) error {
	want, err := k.Token()
	if err == nil && subtle.ConstantTimeCompare([]byte(token), []byte(want)) != 1 {
		return errs.Newf(errs.AccessDenied, "", "", "ending history early needs the file %s of the node that gets the request: run the command on that node, with its --data-dir", TokenFile)
	}
	if err != nil {
		return err
	}
	b, err := k.Meta.BucketNamed(ctx, bucket)
	if err != nil {
		return err
	}
	return k.checkNodeAge(b, k.Meta.Time().ReachedMS)
}

// checkNodeAge rejects a node that has joined during a bucket's history, because credentials are enough to add one. The
// oldest node always passes, so that a store with all new machines can still purge.
func (k *Keeper) checkNodeAge(b *metapb.SysBucket, reached func(ms int64) bool) error {
	nodes := k.Topology().Nodes
	self, period := nodes[k.Self], int64(cmp.Or(b.History.GetDays(), undoDays))*k.Day.Milliseconds()
	oldest := self
	for _, n := range nodes {
		if n.State != topology.NodeRemoved && n.JoinedMS < oldest.JoinedMS {
			oldest = n
		}
	}
	if oldest.ID == self.ID || self.JoinedMS <= max(b.CreatedMs, b.History.GetSinceMs()) || reached(self.JoinedMS+period) {
		return nil
	}
	return errs.Newf(errs.AccessDenied, "", "", "node %s is newer than the history of bucket %s, so it cannot end it early: run the command on node %s", self.ID, b.Name, oldest.ID)
}
