package kms_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// vault is a key service in memory.
type vault struct {
	calls atomic.Int32
	err   atomic.Pointer[error]
	hangs atomic.Bool
	lies  atomic.Bool
}

func (v *vault) call(ctx context.Context, text []byte) ([]byte, error) {
	v.calls.Add(1)
	if v.hangs.Load() {
		<-ctx.Done()
		return nil, errs.Wrap(errs.Unavailable, "", "vault", ctx.Err())
	}
	if v.lies.Load() {
		return []byte("<html>"), nil
	}
	if err := v.err.Load(); err != nil {
		return nil, *err
	}
	out := bytes.Clone(text)
	for i := range out {
		out[i] ^= 0x55
	}
	return out, nil
}

func (v *vault) Wrap(ctx context.Context, key string, text []byte) ([]byte, error) {
	if key != "payments" {
		return nil, errs.New(errs.NotFound, "", key, "no such key")
	}
	return v.call(ctx, text)
}

func (v *vault) Unwrap(ctx context.Context, _ string, sealed []byte) ([]byte, error) {
	return v.call(ctx, sealed)
}

// TestOutside: a key service gets one request in several minutes. Objects that do not need it stay available, whatever
// it does.
func TestOutside(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, v := newBench(t), &vault{}
		b.open = func(o *kms.ExternalService) (kms.Wrapper, error) {
			if o.Secrets["token"] != "t" {
				t.Error("the token is", o.Secrets)
			}
			return v, nil
		}
		s := b.gateway()
		service := &kms.ExternalService{Name: "vault", Kind: kms.KindVault, URL: "https://vault.test:8200", Secrets: map[string]string{"token": "t"}}
		b.ok(s.PutService(t.Context(), service, "payments"))
		if err := s.PutService(t.Context(), service, "none"); !errs.Is(err, errs.NotFound) {
			t.Error("a key that is not there:", err)
		}
		if _, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "vault", Remote: "none"}); !kms.Is(err, kms.Validation) {
			t.Error(err)
		}
		k, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "vault", Remote: "payments"})
		b.ok(err)
		here := b.object(s, 1, "")
		far := b.object(s, 1, k.ARN)
		data, sealed, _, err := s.DataKey(t.Context(), k.ARN, nil)
		b.ok(err)
		before := v.calls.Load()
		for range 100 {
			b.reads(s, far)
			b.object(s, 1, k.ARN)
			_, _, _, err := s.DataKey(t.Context(), k.ARN, nil)
			b.ok(err)
		}
		if n := v.calls.Load() - before; n != 0 {
			t.Errorf("the service was asked %d times for what is known", n)
		}

		trouble := errs.New(errs.Unavailable, "", "vault", "connection refused")
		down := error(trouble)
		for what, set := range map[string]func(bool){
			"down": func(on bool) {
				if v.err.Store(nil); on {
					v.err.Store(&down)
				}
			},
			"slow":    v.hangs.Store,
			"talking": v.lies.Store,
		} {
			set(true)
			b.reads(s, far) // the key is still remembered
			other := b.gateway()
			began := time.Now()
			for range 20 {
				_, err := other.OpenBucketKey(t.Context(), far.bucket, far.id)
				b.refused(what, err, s3err.KMSDependencyTimeout)
				b.reads(other, here)
			}
			if took := time.Since(began); took > 6*time.Second {
				t.Errorf("%s: 20 requests took %s", what, took)
			}
			_, _, _, err := other.BucketKey(t.Context(), 2, k.ARN) // the service could not open the key again
			b.refused(what+", for a new key", err, s3err.KMSDependencyTimeout)
			time.Sleep(6 * time.Minute)
			_, err = s.OpenBucketKey(t.Context(), far.bucket, far.id)
			b.refused(what+" for long", err, s3err.KMSDependencyTimeout)
			set(false)
			time.Sleep(2 * time.Second)
			b.reads(s, far)
			b.reads(other, far)
			if got, err := other.OpenDataKey(t.Context(), k.ARN, sealed, nil); err != nil || *got != *data {
				t.Errorf("after it was %s: %v", what, err)
			}
		}

		if n, err := s.Rotate(t.Context(), k.ID); err != nil || n != 1 {
			t.Errorf("%d envelopes, %v", n, err)
		}
		b.reads(b.gateway(), far)
		if err := s.RemoveService(t.Context(), "vault"); !kms.Is(err, kms.StoreHasKeys) {
			t.Error(err)
		}
		no := error(errs.New(errs.AccessDenied, "", "vault", "permission denied"))
		v.err.Store(&no)
		_, err = b.gateway().OpenBucketKey(t.Context(), far.bucket, far.id)
		b.refused("a service that refuses", err, s3err.KMSInvalidState)
	})
}
