package kms_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/iamtest"
)

// meta contains the rows of a store with the buckets 1 to 9.
type meta struct {
	*iamtest.Meta
	gone storage.BucketID
}

type reader struct {
	sysstate.Reader
	m *meta
}

func (r reader) BucketByID(id storage.BucketID) (*metapb.SysBucket, error) {
	if id > 9 || id == r.m.gone {
		return nil, errs.New(errs.NoSuchBucket, "test", "", "")
	}
	return &metapb.SysBucket{Id: uint64(id)}, nil
}

func (m *meta) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.Meta.Configuration(ctx, func(r sysstate.Reader) error { return fn(reader{r, m}) })
}

func (m *meta) System(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.Meta.System(ctx, func(r sysstate.Reader) error { return fn(reader{r, m}) })
}

// bench is a store whose gateways use the same rows.
type bench struct {
	*testing.T
	m    *meta
	now  time.Time // of the store, and of the gateways' clocks unless wall is set
	wall time.Time
	own  []seal.Key // of the store
	root []seal.Key // of the operator
	open func(*kms.ExternalService) (kms.Wrapper, error)
}

func newBench(t *testing.T) *bench {
	b := &bench{T: t, m: &meta{Meta: &iamtest.Meta{}}, now: time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC), own: []seal.Key{{1}}}
	b.m.Now = func() time.Time { return b.now }
	return b
}

func (b *bench) gateway() *kms.Service {
	return kms.New(kms.Config{
		Meta: b.m, Open: b.open, Time: b.time,
		Now: func() time.Time {
			if !b.wall.IsZero() {
				return b.wall
			}
			return b.now
		},
		Seal: func() ([]seal.Key, error) { return b.own, nil }, Root: func() ([]seal.Key, error) { return b.root, nil },
	})
}

// time returns the store's time. If now is zero, the time is unknown.
func (b *bench) time() topology.Time {
	if b.now.IsZero() {
		return topology.Time{}
	}
	return topology.TimeOf(b.now.UnixMilli())
}

func (b *bench) ok(err error) { b.Helper(); testkit.Must(b, err) }

// refused checks the error that S3 returns.
func (b *bench) refused(what string, err error, code s3err.Code) {
	b.Helper()
	if err == nil || s3err.From(err).Code != code {
		b.Errorf("%s: %v, want %v", what, err, code)
	}
}

func (b *bench) key(s *kms.Service) string {
	b.Helper()
	k, err := s.Create(b.Context(), kms.Spec{Account: "root-id"})
	b.ok(err)
	return k.ARN
}

// object describes the key of an object as its row would name it.
type object struct {
	bucket storage.BucketID
	id     string
	key    [32]byte
}

func (b *bench) object(s *kms.Service, bucket storage.BucketID, master string) object {
	b.Helper()
	k, id, _, err := s.BucketKey(b.Context(), bucket, master)
	b.ok(err)
	return object{bucket, id, *k}
}

func (b *bench) reads(s *kms.Service, o object) {
	b.Helper()
	k, err := s.OpenBucketKey(b.Context(), o.bucket, o.id)
	if err != nil || *k != o.key {
		b.Errorf("bucket %d: %v", o.bucket, err)
	}
}

// TestBucketKeys: every gateway has the same keys, and requests read no metadata once the keys are known.
func TestBucketKeys(t *testing.T) {
	b := newBench(t)
	one, two := b.gateway(), b.gateway()
	arn := b.key(one)
	first := b.object(one, 1, "")
	all := []object{first, b.object(one, 2, ""), b.object(one, 1, arn)}
	for i, o := range all {
		b.reads(two, o)
		for _, p := range all[:i] {
			if o.key == p.key {
				t.Error("two buckets, or two master keys, have one key")
			}
		}
		if len(o.id) > 32 || strings.Trim(o.id, "0123456789abcdefghijklmnopqrstuvwxyz") != "" {
			t.Errorf("id %q", o.id)
		}
	}
	if again := b.object(two, 1, ""); again != first {
		t.Error("another gateway has another key for the same bucket")
	}
	ask := func() {
		t.Helper()
		b.reads(one, first)
		b.object(one, 1, arn)
	}
	ask() // after a change, each gateway checks once whether it affects these keys
	before := b.m.Reads()
	ask()
	if n := b.m.Reads() - before; n != 0 {
		t.Errorf("%d reads for keys that are known", n)
	}
	b.now = b.now.AddDate(0, 2, 0)
	if later := b.object(one, 1, ""); later.key == first.key {
		t.Error("a bucket has the same key for ever")
	}
	b.reads(one, first)
	_, err := one.OpenBucketKey(t.Context(), 1, "none")
	b.refused("no such key", err, s3err.KMSInvalidCiphertext)
	_, _, _, err = one.BucketKey(t.Context(), 10, "")
	b.refused("no such bucket", err, s3err.NoSuchBucket)
	_, _, _, err = one.BucketKey(t.Context(), 1, "arn:aws:kms:us-east-1:123456789012:key/nothing")
	b.refused("no such master key", err, s3err.KMSNotFound)
}

// TestRotate: after a rotation, everything is readable with envelopes of the new version, and the store's own key has
// dropped the old one.
func TestRotate(t *testing.T) {
	b := newBench(t)
	one, two := b.gateway(), b.gateway()
	arn := b.key(one)
	all := []object{b.object(one, 1, ""), b.object(one, 2, ""), b.object(one, 3, arn)}
	enc := map[string]string{"aws:s3:arn": "arn:aws:s3:::b/k"}
	data, sealed, _, err := one.DataKey(t.Context(), arn, enc)
	b.ok(err)
	id := arn[strings.LastIndexByte(arn, '/')+1:]
	for key, want := range map[string]int{"store": 2, id: 1} {
		if n, err := two.Rotate(t.Context(), key); err != nil || n != want {
			t.Errorf("%s: %d envelopes, %v", key, n, err)
		}
	}
	for _, s := range []*kms.Service{one, two, b.gateway()} {
		for _, o := range all {
			b.reads(s, o)
		}
		if k, err := s.OpenDataKey(t.Context(), arn, sealed, enc); err != nil || *k != *data {
			t.Error("a data key of the version before:", err)
		}
	}
	store, err := one.Key(t.Context(), "", "store")
	b.ok(err)
	if len(store.Versions) != 1 || store.Versions[0].Number != 2 {
		t.Errorf("versions of the store's own key: %+v", store.Versions)
	}
	if _, err := one.OpenDataKey(t.Context(), arn, sealed, map[string]string{"aws:s3:arn": "arn:aws:s3:::b/other"}); err == nil {
		t.Error("a data key opened for another object")
	}
}

// TestRotationMeetsNewKey: a gateway seals a bucket key with the old version, and would store it only after the
// rotation has searched for such keys. It would be lost.
func TestRotationMeetsNewKey(t *testing.T) {
	b := newBench(t)
	one, two := b.gateway(), b.gateway()
	b.object(one, 1, "")
	rotated := false
	b.m.Before = func(op *metapb.ChangeIdentitiesOp) {
		if rotated || !slices.ContainsFunc(op.Changes, func(c *metapb.IdentityChange) bool {
			return strings.HasPrefix(c.Key, "kms/b/0000000000000002/") && c.Value != nil
		}) {
			return
		}
		rotated = true
		_, err := two.Rotate(t.Context(), "store")
		b.ok(err)
	}
	o := b.object(one, 2, "")
	if !rotated {
		t.Fatal("nothing came between")
	}
	b.reads(b.gateway(), o)
	b.reads(two, o)
}

// TestOneKeyGoes: when a key is disabled or deleted, the data that it encrypts immediately becomes unreadable on every
// gateway. Other data is not affected.
func TestOneKeyGoes(t *testing.T) {
	b := newBench(t)
	one, two := b.gateway(), b.gateway()
	bad, good := b.key(one), b.key(one)
	id := bad[strings.LastIndexByte(bad, '/')+1:]
	lost := b.object(one, 1, bad)
	kept := []object{b.object(one, 1, ""), b.object(one, 1, good), b.object(one, 2, good)}
	check := func(what string, code s3err.Code) {
		t.Helper()
		for _, s := range []*kms.Service{one, two, b.gateway()} {
			_, err := s.OpenBucketKey(t.Context(), lost.bucket, lost.id)
			b.refused(what, err, code)
			_, _, _, err = s.BucketKey(t.Context(), 1, bad)
			b.refused(what, err, code)
			_, _, _, err = s.DataKey(t.Context(), bad, nil)
			b.refused(what, err, code)
			for _, o := range kept {
				b.reads(s, o)
			}
		}
	}
	b.reads(two, lost)
	b.ok(two.SetDisabled(t.Context(), id, true))
	check("disabled", s3err.KMSDisabled)
	b.ok(one.SetDisabled(t.Context(), id, false))
	b.reads(two, lost)
	_, err := one.ScheduleDeletion(t.Context(), id, 7)
	b.ok(err)
	check("pending deletion", s3err.KMSInvalidState)
	b.now = b.now.AddDate(0, 0, 6)
	_, err = two.Tend(t.Context())
	b.ok(err)
	b.ok(one.CancelDeletion(t.Context(), id))
	b.ok(one.SetDisabled(t.Context(), id, false))
	b.reads(two, lost)
	_, err = one.ScheduleDeletion(t.Context(), id, 7)
	b.ok(err)
	b.now = b.now.AddDate(0, 0, 7)
	_, err = two.Tend(t.Context())
	b.ok(err)
	check("deleted", s3err.KMSNotFound)
	if buckets, err := one.Dependents(t.Context(), good[strings.LastIndexByte(good, '/')+1:]); err != nil || !slices.Equal(buckets, []storage.BucketID{1, 2}) {
		t.Error("dependents:", buckets, err)
	}
	if _, err := one.ScheduleDeletion(t.Context(), "store", 7); err == nil {
		t.Error("the store's own key can be deleted")
	}
}

// TestTend: keys rotate when they are due, and the keys of deleted buckets are removed.
func TestTend(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	arn := b.key(s)
	id := arn[strings.LastIndexByte(arn, '/')+1:]
	b.ok(s.SetRotation(t.Context(), id, 90))
	o, gone := b.object(s, 1, arn), b.object(s, 2, arn)
	b.now, b.m.gone = b.now.AddDate(0, 0, 91), 2
	if n, err := s.Tend(t.Context()); err != nil || n != 2 {
		t.Errorf("%d done: %v", n, err)
	}
	k, err := s.Key(t.Context(), "", id)
	b.ok(err)
	if len(k.Versions) != 2 || k.Versions[1].OnDemand || !k.NextRotation().Equal(b.now.AddDate(0, 0, 90)) {
		t.Errorf("%+v", k)
	}
	b.reads(s, o)
	if _, err := s.OpenBucketKey(t.Context(), gone.bucket, gone.id); err == nil {
		t.Error("the key of a bucket that is gone is still there")
	}
	if n, err := s.Tend(t.Context()); err != nil || n != 0 {
		t.Errorf("%d done again: %v", n, err)
	}
}

// TestSealKeys: the operator's seal key replaces the store's own, is replaced itself, and the previous one is no longer
// needed.
func TestSealKeys(t *testing.T) {
	b := newBench(t)
	o := b.object(b.gateway(), 1, "")
	b.root = []seal.Key{{7}}
	s := b.gateway()
	b.reads(s, o)
	if r, err := s.Root(t.Context()); err != nil || !r.Opens || r.Operators || r.Current {
		t.Errorf("%+v, %v", r, err)
	}
	b.ok(s.Reseal(t.Context())) // does not change a ring key that the operator's seal key seals
	b.ok(s.RotateSeal(t.Context()))
	b.own = []seal.Key{{2}} // the cluster has a new CA
	b.reads(b.gateway(), o)
	b.root = []seal.Key{{8}, {7}}
	b.ok(b.gateway().RotateSeal(t.Context()))
	b.root = []seal.Key{{8}}
	s = b.gateway()
	b.reads(s, o)
	if r, err := s.Root(t.Context()); err != nil || !r.Opens || !r.Operators || !r.Current || r.Fingerprint != kms.Fingerprint(seal.Key{8}) {
		t.Errorf("%+v, %v", r, err)
	}
	b.root = []seal.Key{{7}}
	s = b.gateway()
	_, err := s.OpenBucketKey(t.Context(), o.bucket, o.id)
	b.refused("without the seal key", err, s3err.KMSKeyUnavailable)
	_, _, _, err = s.BucketKey(t.Context(), 2, "")
	b.refused("without the seal key", err, s3err.KMSKeyUnavailable)
	if r, err := s.Root(t.Context()); err != nil || r.Opens {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestBackup: a store that lost its seal key, and one that lost a key, restore their keys from a backup. A backup of
// another store changes nothing.
func TestBackup(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	arn := b.key(s)
	all := []object{b.object(s, 1, ""), b.object(s, 2, arn)}
	saved, err := s.Export(t.Context())
	b.ok(err)
	other := newBench(t)
	theirs := other.object(other.gateway(), 1, "")
	foreign, err := other.gateway().Export(t.Context())
	b.ok(err)

	b.own = []seal.Key{{9}}
	s = b.gateway()
	if _, err := s.Import(t.Context(), foreign); err == nil {
		t.Error("another store's backup was taken")
	}
	in, err := s.Import(t.Context(), saved)
	if err != nil || !in.Ring || len(in.There) != 2 || len(in.Added)+len(in.Refused) != 0 {
		t.Errorf("%+v, %v", in, err)
	}
	for _, o := range all {
		b.reads(b.gateway(), o)
	}
	in, err = other.gateway().Import(t.Context(), saved) // its own key differs and stays
	if err != nil || in.Ring || !slices.Equal(in.Refused, []string{"store"}) || len(in.Added) != 1 {
		t.Errorf("%+v, %v", in, err)
	}
	other.reads(other.gateway(), theirs)
	for _, text := range []string{"", "{}", `{"format":1,"keys":[{"id":"x"}]}`, `{"format":2}`} {
		if _, err := s.Import(t.Context(), []byte(text)); err == nil {
			t.Errorf("%q was taken", text)
		}
	}
}

// TestNothingPlain: no row contains a plain key.
func TestNothingPlain(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	arn := b.key(s)
	o := b.object(s, 1, arn)
	saved, err := s.Export(t.Context())
	b.ok(err)
	var keys [][]byte
	keys = append(keys, o.key[:])
	for part := range strings.SplitSeq(string(saved), `"`) {
		if k, err := base64.StdEncoding.DecodeString(part); err == nil && len(k) == 32 {
			keys = append(keys, k)
		}
	}
	if len(keys) < 4 { // the keys of the bucket, the ring, the store and this test
		t.Fatal("the backup has", len(keys)-1)
	}
	for name, row := range b.m.Rows() {
		for _, k := range keys {
			for _, as := range []string{string(k), base64.StdEncoding.EncodeToString(k), hex.EncodeToString(k)} {
				if bytes.Contains(row.Value, []byte(as)) {
					t.Errorf("%s has a key as it is", name)
				}
			}
		}
	}
}

// TestEnvelopes: a result of Encrypt opens with the same key and context, and not after any bit has changed.
func TestEnvelopes(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	arn := b.key(s)
	id := arn[strings.LastIndexByte(arn, '/')+1:]
	enc := map[string]string{"a": "b", "c": "d"}
	sealed, err := s.Encrypt(t.Context(), id, []byte("secret"), enc)
	b.ok(err)
	if by, err := kms.SealedBy(sealed); err != nil || by != id {
		t.Error(by, err)
	}
	if text, err := s.Decrypt(t.Context(), id, sealed, enc); err != nil || string(text) != "secret" {
		t.Errorf("%q, %v", text, err)
	}
	for _, other := range []map[string]string{nil, {"a": "b"}, {"a": "b", "c": "e"}, {"a": "bc", "": "d"}, {"ab": "", "c": "d"}} {
		if _, err := s.Decrypt(t.Context(), id, sealed, other); !kms.Is(err, kms.InvalidCiphertext) {
			t.Errorf("%v: %v", other, err)
		}
	}
	for i := range sealed {
		bent := bytes.Clone(sealed)
		bent[i] ^= 1
		if _, err := s.Decrypt(t.Context(), id, bent, enc); err == nil {
			t.Errorf("opened with byte %d changed", i)
		}
		if _, err := s.Decrypt(t.Context(), id, sealed[:i], enc); err == nil {
			t.Errorf("opened, cut to %d bytes", i)
		}
	}
	if _, err := s.Encrypt(t.Context(), id, make([]byte, kms.TextBytesMax+1), nil); !kms.Is(err, kms.Validation) {
		t.Error(err)
	}
	o := b.object(s, 1, arn) // clients cannot open the envelope of its bucket key
	for name, row := range b.m.Rows() {
		if !strings.HasPrefix(name, "kms/b/") {
			continue
		}
		for part := range strings.SplitSeq(string(row.Value), `"`) {
			if e, err := base64.StdEncoding.DecodeString(part); err == nil && len(e) > 80 {
				if _, err := s.Decrypt(t.Context(), id, e, map[string]string{"bucket": "1", "id": o.id}); !kms.Is(err, kms.InvalidCiphertext) {
					t.Error("a client can open a bucket's key:", err)
				}
			}
		}
	}
}

// TestFind: keys are found by all their names, by callers that are allowed to use them.
func TestFind(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	arn := b.key(s)
	id := arn[strings.LastIndexByte(arn, '/')+1:]
	b.ok(s.SetAlias(t.Context(), "root-id", "alias/photos", id, false))
	root := kms.Caller{Account: "root-id", Action: "kms:GenerateDataKey"}
	stranger := kms.Caller{Account: "other-id", Action: "kms:GenerateDataKey"}
	for _, name := range []string{id, arn, "alias/photos", strings.TrimSuffix(arn, "key/"+id) + "alias/photos"} {
		if got, err := s.Find(t.Context(), root, name); err != nil || got != arn {
			t.Errorf("%s: %s, %v", name, got, err)
		}
		if _, err := s.Find(t.Context(), stranger, name); err == nil {
			t.Errorf("%s: a stranger may", name)
		}
	}
	own, err := s.Find(t.Context(), root, "")
	b.ok(err)
	again, err := b.gateway().Find(t.Context(), root, "alias/aws/s3")
	if err != nil || own != again || own == arn {
		t.Error(own, again, err)
	}
	if theirs, err := s.Find(t.Context(), stranger, ""); err != nil || theirs == own {
		t.Error("another account's alias/aws/s3:", theirs, err)
	}
	policy := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:GenerateDataKey","Resource":"*"}]}`
	if err := s.SetPolicy(t.Context(), id, policy, kms.Caller{Account: "root-id", Action: "kms:PutKeyPolicy"}); !kms.Is(err, kms.MalformedPolicy) {
		t.Error("a policy that nobody can change again:", err)
	}
	b.ok(s.SetPolicy(t.Context(), id, policy, kms.Caller{}))
	if _, err := s.Find(t.Context(), stranger, arn); err != nil {
		t.Error("whom the key's policy allows it:", err)
	}
	root.Action = "kms:Decrypt"
	_, err = s.Find(t.Context(), root, arn)
	b.refused("what the key's policy allows to nobody", err, s3err.AccessDenied)
}

// TestSpares: with the seal key alone, the copies on the drives open objects from before and after a rotation, and none
// of a deleted key. A backup does the same.
func TestSpares(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	if spares, err := s.RecoveryKeys(t.Context()); err != nil || spares != nil {
		t.Fatalf("without keys: %v, %v", spares, err)
	}
	mine, doomed := b.key(s), b.key(s)
	spare := func(name string) *crypt.RecoveryKey {
		t.Helper()
		k, err := s.RecoveryKey(t.Context(), name)
		b.ok(err)
		return k
	}
	old := []*crypt.RecoveryKey{spare(""), spare(mine)}
	gone := spare(doomed)
	for _, id := range []string{"store", mine[strings.LastIndex(mine, "/")+1:]} {
		if _, err := s.Rotate(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	all := append(old, spare(mine))
	if *all[2] == *all[1] {
		t.Error("a rotated key goes on with its old version")
	}
	opens := func(what string, keys kms.SalvageKeys, err error, has bool) {
		t.Helper()
		b.ok(err)
		for i, k := range all {
			if !slices.Contains(keys.Find(k.Name), k.By) {
				t.Errorf("%s does not have key %d", what, i)
			}
		}
		if got := keys.Find(gone.Name); (got != nil) != has {
			t.Errorf("%s has the deleted key: %t", what, !has)
		}
	}
	var file []byte
	for _, deleted := range []bool{false, true} {
		if deleted {
			_, err := s.ScheduleDeletion(t.Context(), doomed[strings.LastIndex(doomed, "/")+1:], 7)
			b.ok(err)
			b.now = b.now.Add(8 * 24 * time.Hour)
			_, err = s.Tend(t.Context())
			b.ok(err)
		}
		spares, err := s.RecoveryKeys(t.Context())
		b.ok(err)
		file, err = spares.File(file) // as a drive stores it
		b.ok(err)
		keys, err := kms.OpenRecoveryFile(file, []seal.Key{{9}, {1}})
		opens("the file", keys, err, !deleted)
		if _, err := kms.OpenRecoveryFile(file, []seal.Key{{9}}); !errs.Is(err, errs.AccessDenied) {
			t.Errorf("by another seal key: %v", err)
		}
		text, err := s.Export(t.Context())
		b.ok(err)
		keys, err = kms.SalvageKeysOfBackup(text)
		opens("a backup", keys, err, !deleted)
	}
}
