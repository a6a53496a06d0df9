package objects

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
)

// Keys creates and opens the keys that seal the data keys of objects. These are bucket keys, which a master key seals,
// and keys that a master key seals for a single object. Errors are responses of S3. Implementations cache their results
// for minutes, so Store calls them for every object.
type Keys interface {
	// Find returns the ARN of the master key that a request or a bucket names, if the caller is allowed to use it for the
	// action, kms:GenerateDataKey or kms:Decrypt. "" is the account's alias/aws/s3.
	Find(ctx context.Context, who Account, action, master string) (arn string, err error)
	// OtherNames returns the names besides its ARN by which a request can specify a master key. They include "" for
	// alias/aws/s3.
	OtherNames(ctx context.Context, arn string) ([]string, error)
	// BucketKey returns the key that seals the data keys of new objects of a bucket, and its ID for OpenBucketKey. master
	// is "" for the store's own key, otherwise an ARN.
	BucketKey(ctx context.Context, bucket storage.BucketID, master string) (key *[32]byte, id, arn string, err error)
	OpenBucketKey(ctx context.Context, bucket storage.BucketID, id string) (*[32]byte, error)
	// DataKey creates a key for one object. A master key seals it and binds it to an encryption context.
	DataKey(ctx context.Context, master string, enc map[string]string) (key *[32]byte, sealed []byte, arn string, err error)
	OpenDataKey(ctx context.Context, arn string, sealed []byte, enc map[string]string) (*[32]byte, error)
	// RecoveryKey returns what seals the recovery copies of data keys. They are needed if all metadata is lost. master is
	// "" for the store's own key, otherwise an ARN.
	RecoveryKey(ctx context.Context, master string) (*crypt.RecoveryKey, error)
}

// EncryptionInput is the encryption that a request specifies for an object.
type EncryptionInput struct {
	Mode      metapb.Encryption_Mode // NONE: the bucket's default
	Master    string                 // SSE_KMS: id, ARN or alias; "": the account's alias/aws/s3
	Context   []*metapb.KV           // SSE_KMS
	BucketKey *bool                  // SSE_KMS; nil: the bucket's default
	Customer  *CustomerKey           // SSE_C
}

// CustomerKey is a key that a client sends with each request. cairn does not store it.
type CustomerKey [32]byte

// EncryptionSetting is the setting that specifies how a bucket's new objects are encrypted: a metapb.BucketEncryption.
// Without it, an object is encrypted only if its request specifies that.
const EncryptionSetting = "encryption"

// bucketEncryption decodes EncryptionSetting. A value that it cannot decode comes from a later version. Then it returns
// SSE-S3, which is available to all.
func bucketEncryption(value []byte) *metapb.BucketEncryption {
	e := &metapb.BucketEncryption{}
	if e.UnmarshalVT(value) != nil || metapb.Encryption_Mode_name[int32(e.Mode)] == "" {
		return &metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3}
	}
	return e
}

// Error messages of reads, in S3's words.
const (
	keyLacks  = "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve the object."
	keyOther  = "The provided encryption parameters did not match the ones used originally."
	keyUnused = "The encryption parameters are not applicable to this object."
)

// checkOf returns the value that identifies a customer's key later: random bytes, and their HMAC with the key.
func checkOf(key *CustomerKey, random []byte) []byte {
	h := hmac.New(sha256.New, key[:])
	_, _ = h.Write(append([]byte("cairn customer key"), random...))
	return append(random[:checkRandom:checkRandom], h.Sum(nil)[:checkRandom]...)
}

const checkRandom = 16

// WrongKeyError rejects a read with a customer key that is not the object's. It wraps an error of kind AccessDenied.
type WrongKeyError struct{ Err error }

func (e *WrongKeyError) Error() string { return e.Err.Error() }
func (e *WrongKeyError) Unwrap() error { return e.Err }

// checkCustomer rejects a request if its customer key is missing, not applicable, or not the one that the object was
// encrypted with.
func checkCustomer(enc *metapb.Encryption, key *CustomerKey) error {
	refuse := func(why string) error { return errs.New(errs.InvalidRequest, "encryption", "", why) }
	switch {
	case enc.GetMode() != metapb.Encryption_SSE_C && key == nil:
		return nil
	case enc.GetMode() != metapb.Encryption_SSE_C:
		return refuse(keyUnused)
	case key == nil:
		return refuse(keyLacks)
	case len(enc.Check) != 2*checkRandom:
		return errs.New(errs.Corrupt, "encryption", "", "the row does not say by what the customer's key is known")
	case !key.of(enc):
		return refuse(keyOther)
	}
	return nil
}

// of reports whether the object with this encryption was encrypted with key.
func (key *CustomerKey) of(enc *metapb.Encryption) bool {
	return hmac.Equal(checkOf(key, enc.Check[:checkRandom]), enc.Check)
}

// checkReader is like checkCustomer, but for reads, where S3 has another error for a wrong key.
func checkReader(enc *metapb.Encryption, key *CustomerKey) error {
	if enc.GetMode() == metapb.Encryption_SSE_C && key != nil && len(enc.Check) == 2*checkRandom && !key.of(enc) {
		return &WrongKeyError{errs.New(errs.AccessDenied, "encryption", "", keyOther)}
	}
	return checkCustomer(enc, key)
}

// sealer seals the data keys of new data; nil: nothing is encrypted.
type sealer struct {
	by    *[32]byte
	id    string             // ID of by, if by is a bucket key
	spare *crypt.RecoveryKey // seals the recovery copy of a data key
	// opaque means that an ETag reveals nothing about the data, as at S3 with keys that are not S3's own.
	opaque bool
}

// checkClearText rejects an unencrypted version whose upload began before all objects of its bucket had to be encrypted.
// The scan may have passed its key, and report that no clear text is left. Unavailable makes the client send it again.
func (s *Store) checkClearText(ctx context.Context, began *Bucket, cmd *metapb.RangeCommand) error {
	row := cmp.Or(cmd.GetPutObject().GetRow(), cmd.GetPutReplica().GetRow())
	if len(row.GetWriteId()) == 0 || row.GetAttributes().GetEncryption() != nil || began.Encryption.GetMode() != metapb.Encryption_NONE {
		return nil
	}
	if _, leased := s.cfg.Meta.ConfigMark(); !leased { // writes must not wait for the system group once more
		return nil
	}
	if now := s.current(ctx, *began); now.encryptsAll && now.Encryption.GetMode() != metapb.Encryption_NONE {
		return errs.New(errs.Unavailable, "put", began.Name, "the encryption of the bucket began during this upload: send it again")
	}
	return nil
}

// encrypt determines how a new object is encrypted, and with which key. It returns nil if the object is not encrypted.
func (s *Store) encrypt(ctx context.Context, acct Account, b *Bucket, key storage.Key, in *EncryptionInput) (*metapb.Encryption, *sealer, error) {
	if in == nil {
		in = &EncryptionInput{}
	}
	byBucket := b.Encryption
	if byBucket == nil {
		byBucket = &metapb.BucketEncryption{}
	}
	mode, master := in.Mode, in.Master
	if mode == metapb.Encryption_NONE {
		mode, master = byBucket.Mode, byBucket.Master
	}
	switch {
	case mode == metapb.Encryption_NONE:
		return nil, nil, nil
	case s.cfg.Crypt == nil || s.cfg.Keys == nil && mode != metapb.Encryption_SSE_C:
		return nil, nil, errs.New(errs.NotImplemented, "encryption", b.Name, "this store has no keys to encrypt with")
	}
	enc := &metapb.Encryption{Mode: mode}
	switch mode {
	case metapb.Encryption_SSE_C:
		if byBucket.NoCustomerKeys {
			return nil, nil, errs.New(errs.AccessDenied, "encryption", b.Name, "the bucket's configuration blocks SSE-C")
		}
		random := make([]byte, checkRandom)
		rand.Read(random)
		enc.Check = checkOf(in.Customer, random)
	case metapb.Encryption_SSE_KMS:
		enc.Context, enc.BucketKey = in.Context, byBucket.BucketKey
		if in.BucketKey != nil {
			enc.BucketKey = *in.BucketKey
		}
		var err error
		acct.Request.Keys = boundTo{acct.Request.Keys, b.Name, key, enc}
		if enc.Master, err = s.cfg.Keys.Find(ctx, acct, "kms:GenerateDataKey", master); err != nil {
			return nil, nil, err
		}
		if !enc.BucketKey {
			by, sealed, _, err := s.cfg.Keys.DataKey(ctx, enc.Master, kmsContext(b.Name, key, enc))
			if err != nil {
				return nil, nil, err
			}
			enc.Sealed = sealed
			spare, err := s.cfg.Keys.RecoveryKey(ctx, enc.Master)
			return enc, &sealer{by: by, spare: spare, opaque: true}, err
		}
	}
	seal, err := s.sealer(ctx, b, key, enc, in.Customer)
	return enc, seal, err
}

// kmsContext returns the encryption context to which the key service binds the key of one object, as at S3.
func kmsContext(bucket string, key storage.Key, enc *metapb.Encryption) map[string]string {
	m := map[string]string{"aws:s3:arn": "arn:aws:s3:::" + bucket + "/" + string(key)}
	for _, kv := range enc.Context {
		m[kv.Name] = kv.Value
	}
	return m
}

// boundTo contains the condition keys of a request, with the encryption context that S3 passes to KMS. This is the
// object's ARN and what the client added, or the bucket's ARN if there is a bucket key.
type boundTo struct {
	policy.Keys
	bucket string
	key    storage.Key
	enc    *metapb.Encryption
}

// Condition implements policy.Keys.
func (k boundTo) Condition(name string) []string {
	entry, is := strings.CutPrefix(name, "kms:encryptioncontext")
	switch {
	case !is && k.Keys == nil:
		return nil
	case !is:
		return k.Keys.Condition(name)
	}
	bound := map[string]string{"aws:s3:arn": "arn:aws:s3:::" + k.bucket}
	if !k.enc.BucketKey {
		bound = kmsContext(k.bucket, k.key, k.enc)
	}
	if entry == "keys" {
		return slices.Sorted(maps.Keys(bound))
	}
	for name, value := range bound {
		if strings.EqualFold(name, strings.TrimPrefix(entry, ":")) {
			return []string{value}
		}
	}
	return nil
}

// sealer returns what seals the data keys of an object whose encryption is already decided. It is for the object's
// parts, and for a copy that replaces the object.
func (s *Store) sealer(ctx context.Context, b *Bucket, key storage.Key, enc *metapb.Encryption, customer *CustomerKey) (*sealer, error) {
	if err := checkCustomer(enc, customer); err != nil || enc == nil {
		return nil, err
	}
	if enc.Mode == metapb.Encryption_SSE_C {
		return &sealer{by: (*[32]byte)(customer), spare: spareOfClient(customer), opaque: true}, nil
	}
	spare, err := s.cfg.Keys.RecoveryKey(ctx, enc.Master)
	if err != nil {
		return nil, err
	}
	if enc.Mode == metapb.Encryption_SSE_KMS && !enc.BucketKey {
		by, err := s.cfg.Keys.OpenDataKey(ctx, enc.Master, enc.Sealed, kmsContext(b.Name, key, enc))
		return &sealer{by: by, spare: spare, opaque: true}, err
	}
	by, id, _, err := s.cfg.Keys.BucketKey(ctx, b.ID, enc.Master)
	return &sealer{by: by, id: id, spare: spare, opaque: enc.Mode != metapb.Encryption_SSE_S3}, err
}

func spareOfClient(key *CustomerKey) *crypt.RecoveryKey {
	return &crypt.RecoveryKey{Kind: crypt.RecoveryByClient, By: *key}
}

// opener opens the data keys of an object that is read.
type opener struct {
	s      *Store
	bucket storage.BucketID
	enc    *metapb.Encryption
	by     *[32]byte // opens the data keys that no bucket key seals
}

// opener returns the opener of an object whose customer key was checked. The row of an object may not mention
// encryption although some of its data is encrypted: this happens while the object is being encrypted.
func (s *Store) opener(ctx context.Context, b *Bucket, key storage.Key, enc *metapb.Encryption, customer *CustomerKey) (o *opener, err error) {
	o = &opener{s: s, bucket: b.ID, enc: enc}
	switch {
	case enc.GetMode() == metapb.Encryption_SSE_C:
		o.by = (*[32]byte)(customer)
	case enc.GetMode() == metapb.Encryption_SSE_KMS && !enc.BucketKey && s.cfg.Keys != nil:
		o.by, err = s.cfg.Keys.OpenDataKey(ctx, enc.Master, enc.Sealed, kmsContext(b.Name, key, enc))
	}
	return o, err
}

// mayDecrypt returns an error if an object has a master key that the caller cannot use.
func (s *Store) mayDecrypt(ctx context.Context, acct Account, b *Bucket, key storage.Key, enc *metapb.Encryption) error {
	if enc.GetMode() != metapb.Encryption_SSE_KMS || s.cfg.Keys == nil {
		return nil
	}
	acct.Request.Keys = boundTo{acct.Request.Keys, b.Name, key, enc}
	_, err := s.cfg.Keys.Find(ctx, acct, "kms:Decrypt", enc.Master)
	return err
}

// mayOpen returns the opener for a caller that reads an object. If the object has its own master key, the caller must
// be allowed to use that key.
func (s *Store) mayOpen(ctx context.Context, acct Account, b *Bucket, key storage.Key, enc *metapb.Encryption, customer *CustomerKey) (*opener, error) {
	if err := s.mayDecrypt(ctx, acct, b, key, enc); err != nil {
		return nil, err
	}
	return s.opener(ctx, b, key, enc, customer)
}

// key opens the data key of the data at a place. It never treats data as plaintext that should be encrypted.
func (o *opener) key(ctx context.Context, seal *metapb.Seal, at crypt.KeyBinding) (*crypt.Key, error) {
	by := o.by
	switch {
	case seal == nil:
		return nil, errs.New(errs.Corrupt, "encryption", string(at.Owner.Key), "the row says that it is encrypted, and has no key")
	case o.s.cfg.Crypt == nil || o.s.cfg.Keys == nil && seal.By != "":
		return nil, errs.New(errs.Unavailable, "encryption", string(at.Owner.Key), "this node has no keys")
	case seal.By != "":
		by, err := o.s.cfg.Keys.OpenBucketKey(ctx, o.bucket, seal.By)
		if err != nil {
			o.s.cfg.Crypt.Forget(o.bucket, seal.By)
			return nil, err
		}
		return o.s.cfg.Crypt.Open(by, seal.By, seal.Key, at)
	}
	if by == nil {
		return nil, errs.New(errs.Corrupt, "encryption", string(at.Owner.Key), "the row does not say what its data key is sealed with")
	}
	return crypt.Open(by, seal.Key, at)
}

// plane returns the data plane for data that is encrypted with a key. Reads need no spare.
func (s *Store) plane(key *crypt.Key, spare *crypt.RecoveryKey) *compress.Plane {
	if key == nil {
		return s.cfg.Chunks
	}
	return s.cfg.Chunks.Over(s.cfg.Crypt.With(key, spare))
}

// encrypted returns the attributes of a new object with its encryption.
func encrypted(a *metapb.Attributes, enc *metapb.Encryption) *metapb.Attributes {
	if a.GetEncryption() == enc { // both nil
		return a
	}
	if a = proto.CloneOf(a); a == nil {
		a = &metapb.Attributes{}
	}
	a.Encryption = enc
	return a
}

// randomETag returns an ETag that reveals nothing about the data.
func randomETag() string {
	var b [16]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// Held is the data of a version or part, for work in the background.
type Held struct {
	Bucket     storage.BucketID
	BucketName string
	Encryption *metapb.Encryption // of the version
	Data       *metapb.Data
	Binding    crypt.KeyBinding
}

// Opened returns the data plane that decrypts data when it reads and encrypts it when it writes. The key must be
// available without a client, so this does not work for SSE-C.
func (s *Store) Opened(ctx context.Context, h *Held) (*compress.Plane, error) {
	key, err := s.DataKey(ctx, h)
	if err != nil {
		return nil, err
	}
	spare, err := s.cfg.Keys.RecoveryKey(ctx, h.Encryption.GetMaster())
	if err != nil {
		return nil, err
	}
	return s.plane(key, spare), crypt.Follow(h.Data.Refs())
}

// DataKey returns the key that the row of encrypted data names. The key must be available without a client. NotFound:
// it is not (SSE-C).
func (s *Store) DataKey(ctx context.Context, h *Held) (*crypt.Key, error) {
	if h.Encryption.GetMode() == metapb.Encryption_SSE_C {
		return nil, errs.New(errs.NotFound, "encryption", string(h.Binding.Owner.Key), "only the client has the key")
	}
	o, err := s.opener(ctx, &Bucket{ID: h.Bucket, Name: h.BucketName}, h.Binding.Owner.Key, h.Encryption, nil)
	if err != nil {
		return nil, err
	}
	return o.key(ctx, h.Data.GetSeal(), h.Binding)
}

// Encrypting returns what is needed to encrypt existing plaintext data as SSE-S3 does: the data plane that writes its
// chunks, the sealed key for its row, and its encrypted inline bytes, if it has any.
func (s *Store) Encrypting(ctx context.Context, h *Held) (to *compress.Plane, seal *metapb.Seal, inline []byte, err error) {
	key := crypt.NewKey()
	if seal, err = s.Sealed(ctx, h, key); err != nil {
		return nil, nil, nil, err
	}
	spare, err := s.cfg.Keys.RecoveryKey(ctx, "")
	if err != nil {
		return nil, nil, nil, err
	}
	if p := h.Data.GetInline(); len(p) > 0 {
		inline = key.SealInline(p)
	}
	return s.plane(key, spare), seal, inline, nil
}

// Sealed returns key as the row of data contains it that is encrypted as SSE-S3 does.
func (s *Store) Sealed(ctx context.Context, h *Held, key *crypt.Key) (*metapb.Seal, error) {
	if s.cfg.Crypt == nil || s.cfg.Keys == nil {
		return nil, errs.New(errs.NotImplemented, "encryption", h.BucketName, "this store has no keys to encrypt with")
	}
	by, id, _, err := s.cfg.Keys.BucketKey(ctx, h.Bucket, "")
	if err != nil {
		return nil, err
	}
	return &metapb.Seal{Key: key.Seal(by, h.Binding), By: id}, nil
}
