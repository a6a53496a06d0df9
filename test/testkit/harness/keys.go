package harness

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/crypt"
)

// Keys is a simple key service. It derives all keys from one secret, so they stay the same after a restart. Any ARN
// identifies a master key.
type Keys struct {
	Secret string
	mu     sync.Mutex
	off    map[string]bool
	asked  int
}

var _ objects.Keys = (*Keys)(nil)

// idOf returns a short ID of a master key.
func idOf(master string) string {
	sum := sha256.Sum256([]byte(master))
	return hex.EncodeToString(sum[:8])
}

// Disable disables a master key or, if off is false, enables it again. "" is the store's own key.
func (k *Keys) Disable(master string, off bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.off == nil {
		k.off = map[string]bool{}
	}
	k.off[idOf(master)] = off
}

// Asked returns the number of requests for a key.
func (k *Keys) Asked() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.asked
}

func (k *Keys) use(id string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.asked++; k.off[id] {
		return errs.New(errs.AccessDenied, "keys", id, "the key is disabled")
	}
	return nil
}

func (k *Keys) derive(of ...any) (key [32]byte) {
	h := hmac.New(sha256.New, []byte(k.Secret))
	fmt.Fprintf(h, "%q", of)
	h.Sum(key[:0])
	return key
}

// Find implements objects.Keys.
func (k *Keys) Find(_ context.Context, _ objects.Account, _, master string) (string, error) {
	if !strings.HasPrefix(master, "arn:") {
		master = "arn:aws:kms:us-east-1:000000000000:key/" + master
	}
	return master, k.use(idOf(master))
}

// OtherNames implements objects.Keys.
func (k *Keys) OtherNames(_ context.Context, arn string) ([]string, error) {
	_, id, _ := strings.Cut(arn, ":key/")
	return []string{id}, nil
}

// BucketKey implements objects.Keys.
func (k *Keys) BucketKey(ctx context.Context, b storage.BucketID, master string) (*[32]byte, string, string, error) {
	key, err := k.OpenBucketKey(ctx, b, idOf(master))
	return key, idOf(master), master, err
}

// OpenBucketKey implements objects.Keys.
func (k *Keys) OpenBucketKey(_ context.Context, b storage.BucketID, id string) (*[32]byte, error) {
	key := k.derive("bucket", b, id)
	return &key, k.use(id)
}

// RecoveryKey implements objects.Keys.
func (k *Keys) RecoveryKey(_ context.Context, master string) (*crypt.RecoveryKey, error) {
	return &crypt.RecoveryKey{By: k.derive("spare", master)}, nil
}

// DataKey implements objects.Keys.
func (k *Keys) DataKey(ctx context.Context, master string, enc map[string]string) (*[32]byte, []byte, string, error) {
	sealed := make([]byte, 16)
	rand.Read(sealed)
	key, err := k.OpenDataKey(ctx, master, sealed, enc)
	return key, sealed, master, err
}

// OpenDataKey implements objects.Keys.
func (k *Keys) OpenDataKey(_ context.Context, arn string, sealed []byte, enc map[string]string) (*[32]byte, error) {
	text, err := json.Marshal(enc)
	if err != nil {
		return nil, err
	}
	key := k.derive("data", arn, sealed, text)
	return &key, k.use(idOf(arn))
}
