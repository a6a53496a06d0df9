package checker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/limits/usage"
	"cairn/server/recovery/history"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
)

// Secrets says how to open identities and keys on a snapshot of the system group.
type Secrets struct {
	IAM         iam.Config // without Meta; its Seal must not generate a key
	KMS         kms.Config // likewise
	Bodies      *compress.Plane
	ObjectKeys  func(*kms.Service) objects.Keys
	ForeignKeys objects.Keys // nil: objects are encrypted with the store's own keys
	Plaintext   bool         // the cluster runs without TLS
}

// checkSystem checks the system group: its own rows, identities, encryption keys, and what ranges know about buckets.
func (v *verifier) checkSystem(ctx context.Context, found func(status.Problem)) error {
	var mismatches []bucketMismatch
	err := v.c.ReadSystem(ctx, func(r pebble.Reader) (err error) {
		view := multiraft.Snapshot(r)
		defer view.Close()
		wrong := func(kind string) func(what, why string) {
			return func(what, why string) {
				found(status.Problem{Kind: kind, Detail: "system group, " + what + ": " + why})
			}
		}
		if err := sysstate.Check(view, v.c.Secrets.Plaintext, wrong(verify.KindRow)); err != nil {
			return err
		}
		// A damaged row was reported. Others that come after it cannot be read then.
		if err := v.checkIdentities(ctx, view, wrong(verify.KindRow)); err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if err := v.checkKeys(ctx, view, found); errs.Is(err, errs.Corrupt) {
			found(status.Problem{Kind: verify.KindKeys, Detail: "encrypted data may be unreadable: not all keys can be checked: " + err.Error()})
		} else if err != nil {
			return err
		}
		if mismatches, err = v.buckets.mismatches(view); errs.Is(err, errs.Corrupt) {
			mismatches, err = nil, nil
		}
		return err
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		found(status.Problem{Kind: verify.KindMetadata, Unchecked: verify.Unreachable(err), Detail: "the system group cannot be read: " + err.Error()})
		return nil
	}
	return v.checkBuckets(ctx, mismatches, found)
}

// systemSnapshot is the system group as of one moment, for packages that usually ask its leader. It rejects all
// changes.
type systemSnapshot struct{ sysstate.View }

func (s systemSnapshot) Configuration(_ context.Context, fn func(sysstate.Reader) error) error {
	return fn(s)
}
func (s systemSnapshot) System(_ context.Context, fn func(sysstate.Reader) error) error { return fn(s) }
func (systemSnapshot) ConfigMark() (uint64, bool)                                       { return 1, true }
func (systemSnapshot) Sys(context.Context, *metapb.SysCommand) (*metapb.SysResult, error) {
	return nil, errs.New(errs.InvalidState, "verify", "", "a check changes nothing")
}

func (v *verifier) checkIdentities(ctx context.Context, r pebble.Reader, found func(what, why string)) error {
	cfg := v.c.Secrets.IAM
	cfg.Meta = systemSnapshot{sysstate.NewView(r)}
	s, err := iam.New(cfg)
	if err != nil {
		return err
	}
	if err := s.Check(ctx, found); err != nil {
		return err
	}
	if err := history.CheckJobs(ctx, cfg.Meta, found); err != nil {
		return err
	}
	return usage.Check(ctx, cfg.Meta, found)
}

// checkKeys opens every encryption key, and one data key of each kind that objects have.
func (v *verifier) checkKeys(ctx context.Context, r pebble.Reader, found func(status.Problem)) error {
	meta, requested := systemSnapshot{sysstate.NewView(r)}, map[string]bool{}
	kmsCfg := v.c.Secrets.KMS
	kmsCfg.Meta = meta
	kmsCfg.Open = func(o *kms.ExternalService) (kms.Wrapper, error) {
		w, err := v.c.Secrets.KMS.Open(o)
		return onceWrapper{w, o.Name, requested}, err
	}
	keys := kms.New(kmsCfg)
	ring := true // it opens; otherwise, no other key does
	if err := keys.Check(ctx, func(what, why string) {
		ring = ring && what != "kms/ring"
		found(status.Problem{Kind: verify.KindKeys, Detail: "encrypted data cannot be read: " + what + ": " + why})
	}); err != nil {
		return err
	}
	cfg := objects.Config{Meta: v.c.Meta, Chunks: v.c.Secrets.Bodies, Crypt: crypt.New(v.c.Chunks, 0), Keys: v.c.Secrets.ObjectKeys(keys)}
	if v.c.Secrets.ForeignKeys != nil {
		cfg.Keys = v.c.Secrets.ForeignKeys
	}
	store := objects.New(cfg)
	for _, s := range v.keys.samples {
		if b, err := meta.BucketByID(s.Bucket); err == nil {
			s.BucketName = b.Name
		}
		_, err := store.DataKey(ctx, &s) // no other call: the key that seals new ones may not exist yet
		// Keys that an operator disabled or deleted are no fault.
		if err == nil || errors.Is(err, errAlreadyRequested) || kms.Is(err, kms.Disabled) || kms.Is(err, kms.InvalidState) || kms.Is(err, kms.NotFound) || !ring && v.c.Secrets.ForeignKeys == nil {
			continue
		}
		if kms.Is(err, kms.DependencyTimeout) {
			found(status.Problem{Kind: verify.KindKeys, Unchecked: true, Bucket: s.BucketName, Key: string(s.Binding.Owner.Key), Detail: fmt.Sprintf("its data key was not checked: %v", err)})
			continue
		}
		found(status.Problem{Kind: verify.KindKeys, Bucket: s.BucketName, Key: string(s.Binding.Owner.Key), Detail: fmt.Sprintf("its data key cannot be decrypted, and probably none that the same key protects: %v", err)})
	}
	return nil
}

// onceWrapper asks an external key service only once to decrypt with each of its keys.
type onceWrapper struct {
	kms.Wrapper
	name      string
	requested map[string]bool
}

var errAlreadyRequested = errs.New(errs.InvalidState, "verify", "", "the key service was asked before")

func (o onceWrapper) Unwrap(ctx context.Context, key string, sealed []byte) ([]byte, error) {
	if o.requested[o.name+"/"+key] {
		return nil, errAlreadyRequested
	}
	o.requested[o.name+"/"+key] = true
	return o.Wrapper.Unwrap(ctx, key, sealed)
}

// keySamples are one object or part for each key that protects data keys, and for each way in which data is stored.
type keySamples struct {
	seen    map[keyKind]bool
	samples []objects.Held
}

type keyKind struct {
	bucket storage.BucketID
	by     string // the ID of a bucket key, or the ARN of a master key
	part   bool
	inline bool
}

// keySamplesMax bounds the samples. There is one bucket key for each bucket, master key and month.
const keySamplesMax = 100_000

func newKeySamples() *keySamples { return &keySamples{seen: map[keyKind]bool{}} }

// add takes a row as a sample if there is none of its kind yet.
func (k *keySamples) add(it *rangestate.Item) {
	h := objects.Held{Bucket: it.Bucket, Binding: crypt.KeyBinding{Owner: storage.Owner{Bucket: it.Bucket, Key: it.Key}}}
	var write []byte
	switch {
	case it.Object != nil:
		h.Data, h.Encryption, h.Binding.Size, write = it.Object.Data, it.Object.GetAttributes().GetEncryption(), int64(it.Object.Size), it.Object.WriteId
	case it.Part != nil:
		h.Data, h.Binding.Size, h.Binding.Part, write = it.Part.Data, int64(it.Part.Size), it.Part.Number, it.Part.WriteId
	}
	s := h.Data.GetSeal()
	if s == nil || len(k.samples) >= keySamplesMax || h.Encryption.GetMode() == metapb.Encryption_SSE_C {
		return
	}
	kind := keyKind{it.Bucket, s.By, it.Part != nil, len(h.Data.Inline) > 0}
	if s.By == "" {
		if kind.bucket, kind.by = 0, h.Encryption.GetMaster(); kind.by == "" {
			return // of a part: its upload says what protects it
		}
	}
	if k.seen[kind] {
		return
	}
	kind.by = strings.Clone(kind.by)
	k.seen[kind] = true
	copy(h.Binding.Owner.Write[:], write)
	h.Data, h.Encryption = &metapb.Data{Seal: proto.CloneOf(s), Chunks: nil}, proto.CloneOf(h.Encryption)
	k.samples = append(k.samples, h)
}
