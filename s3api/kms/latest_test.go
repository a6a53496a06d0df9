package kms_test

import (
	"bytes"
	"context"
	"testing"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/kms"
	"cairn/s3api/wire/s3err"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

// lagging is the metadata of a gateway whose copy lacks changes that are not acknowledged yet.
type lagging struct {
	*meta
	local *iamtest.Meta
}

func (l lagging) ConfigMark() (uint64, bool) { return l.local.ConfigMark() }

func (l lagging) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	return l.local.Configuration(ctx, fn)
}

func TestGatewayOpensWhatAnotherSealedWithAKeyThatItHasNotHeardOf(t *testing.T) {
	b := newBench(t)
	ahead, ctx := b.gateway(), t.Context()
	key, err := ahead.Create(ctx, kms.Spec{Account: "root-id"})
	b.ok(err)
	behind := kms.New(kms.Config{
		Meta: lagging{b.m, b.m.Clone()}, Time: b.time, Now: b.m.Now, Seal: func() ([]seal.Key, error) { return b.own, nil },
	})
	_, _, _, err = behind.DataKey(ctx, key.ARN, nil) // it now remembers the first version
	b.ok(err)
	_, err = ahead.Rotate(ctx, key.ID)
	b.ok(err)

	want, sealed, _, err := ahead.DataKey(ctx, key.ARN, nil)
	b.ok(err)
	if got, err := behind.OpenDataKey(ctx, key.ARN, sealed, nil); err != nil || *got != *want {
		t.Errorf("a data key of the new version does not open: %v", err)
	}
	if got, err := behind.Decrypt(ctx, key.ID, sealed, nil); err != nil || !bytes.Equal(got, want[:]) {
		t.Errorf("a ciphertext of the new version does not open: %v", err)
	}
	b.reads(behind, b.object(ahead, 1, key.ARN))

	young := b.key(ahead)
	if _, err := behind.Find(ctx, kms.Caller{Account: "root-id", Internal: true}, young); err != nil {
		t.Errorf("a new master key is not found: %v", err)
	}

	_, err = behind.OpenBucketKey(ctx, 1, "none")
	b.refused("a bucket key that never existed", err, s3err.KMSInvalidCiphertext)
}
