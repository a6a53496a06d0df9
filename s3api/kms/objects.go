package kms

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// bucketKeyFor is how long new objects use the same bucket key. So the amount of data that one bucket key seals stays
// far below the limit of AES-GCM.
const bucketKeyFor = 30 * 24 * time.Hour

// bucketKey is a decrypted bucket key.
type bucketKey struct {
	key secret
	arn string
}

// OtherNames returns the ID and the aliases of a master key, with "" if it is the one for requests that name none.
func (s *Service) OtherNames(ctx context.Context, arn string) ([]string, error) {
	m, err := s.master(ctx, "", arn)
	if err != nil {
		return nil, err
	}
	aliases, _, err := s.Aliases(ctx, m.row.Account, m.id, "", aliasesMax)
	names := []string{m.id}
	for _, a := range aliases {
		names = append(names, a.Name, a.ARN)
		if a.Name == managedAlias {
			names = append(names, "")
		}
	}
	return names, err
}

// BucketKey returns the key that seals the data keys of new objects of a bucket, and creates it if there is none.
// OpenBucketKey returns it again by its id, which has at most 32 letters and digits.
//
// An empty master means the store's own key (SSE-S3). Otherwise, master is the ID or ARN of a key (SSE-KMS with a
// bucket key), and BucketKey returns its ARN. Aliases must be resolved with Find first. Errors are S3 errors.
func (s *Service) BucketKey(ctx context.Context, bucket storage.BucketID, master string) (key *[32]byte, id, arn string, err error) {
	mid := storeID
	if master != "" {
		if mid, err = s.named(ctx, "", master); err != nil {
			return nil, "", "", err
		}
	}
	id = bucketKeyID(mid, s.cfg.Now())
	k, err := s.bucketKey(ctx, bucket, id)
	for created := false; errs.Is(err, errs.NotFound) && !Is(err, NotFound); created = true {
		if created && !retry.Sleep(ctx, creationPause) {
			return nil, "", "", errs.Wrap(errs.Unavailable, operation, "", ctx.Err())
		}
		if err = s.makeBucketKey(ctx, bucket, id, mid); err != nil {
			return nil, "", "", err
		}
		k, err = s.bucketKey(ctx, bucket, id)
	}
	if err != nil {
		return nil, "", "", err
	}
	return (*[32]byte)(&k.key), id, k.arn, nil
}

// bucketKeyID derives the ID from the master key and the time, so that all gateways use the same one.
func bucketKeyID(master string, now time.Time) string {
	sum := sha256.Sum256([]byte("cairn bucket key " + master))
	return hex.EncodeToString(sum[:10]) + "t" + strconv.FormatInt(now.Unix()/int64(bucketKeyFor/time.Second), 10)
}

// OpenBucketKey returns an existing bucket key by its ID.
func (s *Service) OpenBucketKey(ctx context.Context, bucket storage.BucketID, id string) (*[32]byte, error) {
	k, err := s.bucketKey(ctx, bucket, id)
	if errs.Is(err, errs.NotFound) && !Is(err, NotFound) {
		err = refusal(InvalidCiphertext, err, "The key of the object's bucket is not there")
	}
	if err != nil {
		return nil, err
	}
	return (*[32]byte)(&k.key), nil
}

func bucketContext(bucket storage.BucketID, id string) map[string]string {
	return map[string]string{"bucket": strconv.FormatUint(uint64(bucket), 10), "id": id}
}

// opened is the row of a bucket key with the row of its master key. The bucket key depends on both.
type opened struct {
	row    *bucketRow
	master *masterRow
}

// bucketKey returns a bucket key if its master key can be used. NotFound without a KMS code means that no bucket key
// has this ID.
func (s *Service) bucketKey(ctx context.Context, bucket storage.BucketID, id string) (*bucketKey, error) {
	w := what{'b', uint64(bucket), id}
	if k := recall[bucketKey](ctx, s, w); k != nil {
		return k, nil
	}
	return confirmMissing(ctx, func(ctx context.Context) (*bucketKey, error) { return s.loadBucketKey(ctx, w) })
}

func (s *Service) loadBucketKey(ctx context.Context, w what) (*bucketKey, error) {
	bucket, id := storage.BucketID(w.n), w.id
	return remember(ctx, s, w, func(t *tx) (o opened, err error) {
		if o.row, err = get[bucketRow](t, bucketKeyKey(bucket, id)); err == nil && o.row != nil {
			o.master, err = get[masterRow](t, masterKey(o.row.Master))
		}
		return o, err
	}, func(ctx context.Context, o opened) (*bucketKey, error) {
		if o.row == nil {
			return nil, errs.Wrap(errs.NotFound, "kms", bucketKeyKey(bucket, id), errMissing)
		}
		m, err := s.byID(ctx, o.row.Master)
		if err == nil {
			err = m.usable()
		}
		if err != nil {
			return nil, err
		}
		e, err := parseEnvelope(o.row.Sealed)
		if err != nil {
			return nil, refusal(InvalidCiphertext, err, "The key of the object's bucket is damaged")
		}
		text, err := s.take(ctx, m, &e, ofBuckets, bucketContext(bucket, id))
		if err != nil {
			return nil, err
		}
		if len(text) != len(secret{}) {
			return nil, refuse(InvalidCiphertext, "The key of the object's bucket is damaged")
		}
		return &bucketKey{secret(text), m.arn}, nil
	})
}

func (s *Service) makeBucketKey(ctx context.Context, bucket storage.BucketID, id, master string) error {
	m, err := s.byID(ctx, master)
	if err == nil {
		err = m.usable()
	}
	if err != nil {
		return err
	}
	var key secret
	rand.Read(key[:]) // never fails
	sealed, err := s.put(ctx, m, key[:], ofBuckets, bucketContext(bucket, id))
	if err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		if row, err := get[bucketRow](t, bucketKeyKey(bucket, id)); err != nil || row != nil {
			return err // another gateway was faster
		}
		if _, err := t.r.BucketByID(bucket); err != nil {
			return err
		}
		// A rotation searches for envelopes of older versions only once, so none may be stored after that search. The caller
		// tries again.
		if now, err := get[masterRow](t, masterKey(master)); err != nil || now == nil || !now.sealsAs(m.row) {
			return err
		}
		return t.put(bucketKeyKey(bucket, id), &bucketRow{Master: master, Sealed: sealed, Made: s.now()})
	})
}

// DataKey generates a key for one object (SSE-KMS without a bucket key). It is sealed with master, an ID or ARN, and
// bound to the encryption context. sealed has about 100 bytes for keys of this store, and up to 8 KiB for external
// keys.
func (s *Service) DataKey(ctx context.Context, master string, enc map[string]string) (key *[32]byte, sealed []byte, arn string, err error) {
	m, err := s.master(ctx, "", master)
	if err == nil {
		err = m.usable()
	}
	if err != nil {
		return nil, nil, "", err
	}
	key = new([32]byte)
	rand.Read(key[:]) // never fails
	sealed, err = s.put(ctx, m, key[:], ofClients, enc)
	return key, sealed, m.arn, err
}

// OpenDataKey opens a key that DataKey has sealed.
func (s *Service) OpenDataKey(ctx context.Context, arn string, sealed []byte, enc map[string]string) (*[32]byte, error) {
	return confirmMissing(ctx, func(ctx context.Context) (*[32]byte, error) { return s.openDataKey(ctx, arn, sealed, enc) })
}

func (s *Service) openDataKey(ctx context.Context, arn string, sealed []byte, enc map[string]string) (*[32]byte, error) {
	m, err := s.master(ctx, "", arn)
	if err == nil {
		err = m.usable()
	}
	if err != nil {
		return nil, err
	}
	e, err := parseEnvelope(sealed)
	if err != nil || e.id != m.id {
		return nil, refusal(InvalidCiphertext, err, "The key of the object is damaged")
	}
	text, err := s.take(ctx, m, &e, ofClients, enc)
	if err != nil {
		return nil, err
	}
	if len(text) != 32 {
		return nil, refuse(InvalidCiphertext, "The key of the object is damaged")
	}
	return (*[32]byte)(text), nil
}
