package kmsapi

import (
	"crypto/rand"
	"strconv"

	"cairn/s3api/kms"
)

func cryptography() []action {
	return []action{
		{"Encrypt", encrypt},
		{"Decrypt", decrypt},
		{"ReEncrypt", reEncrypt},
		{"GenerateDataKey", func(r *request) (any, error) { return r.dataKey(true) }},
		{"GenerateDataKeyWithoutPlaintext", func(r *request) (any, error) { return r.dataKey(false) }},
		{"GenerateRandom", generateRandom},
	}
}

// contextBytesMax limits the size of an encryption context. AWS limits it by the length of policy condition keys and
// values.
const contextBytesMax = 8192

func (r *request) context(enc map[string]string) error {
	n := 0
	for k, v := range enc {
		n += len(k) + len(v)
	}
	if n > contextBytesMax {
		return invalid("The encryption context is too long: the limit is " + strconv.Itoa(contextBytesMax) + " bytes")
	}
	r.enc = enc
	return nil
}

func onlySymmetric(algorithm string) error {
	if algorithm != "" && algorithm != symmetric {
		return invalid("The encryption algorithm is " + symmetric + " here, and nothing else")
	}
	return nil
}

func encrypt(r *request) (any, error) {
	var in struct {
		KeyId               string
		Plaintext           []byte
		EncryptionContext   map[string]string
		EncryptionAlgorithm string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if err := onlySymmetric(in.EncryptionAlgorithm); err != nil {
		return nil, err
	}
	if err := r.context(in.EncryptionContext); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	sealed, err := r.keys.Encrypt(r.Context, k.ID, in.Plaintext, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	return struct {
		CiphertextBlob             []byte
		KeyId, EncryptionAlgorithm string
	}{sealed, k.ARN, symmetric}, nil
}

// sealedBy returns the key that encrypted a ciphertext, if the caller is allowed to use it for the action. If the
// request names a key, it must be the same one.
func (r *request) sealedBy(action, named string, sealed []byte) (*kms.Key, error) {
	id, err := kms.SealedBy(sealed)
	if err != nil {
		return nil, err
	}
	if named == "" {
		k, err := r.keys.Key(r.Context, "", id) // it can belong to another account
		if err != nil {
			return nil, err
		}
		named = k.ARN
	}
	return r.keyFor(action, named)
}

func decrypt(r *request) (any, error) {
	var in struct {
		KeyId               string
		CiphertextBlob      []byte
		EncryptionContext   map[string]string
		EncryptionAlgorithm string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if err := onlySymmetric(in.EncryptionAlgorithm); err != nil {
		return nil, err
	}
	if err := r.context(in.EncryptionContext); err != nil {
		return nil, err
	}
	k, err := r.sealedBy(r.Action(), in.KeyId, in.CiphertextBlob)
	if err != nil {
		return nil, err
	}
	text, err := r.keys.Decrypt(r.Context, k.ID, in.CiphertextBlob, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	return struct {
		KeyId               string
		Plaintext           []byte
		EncryptionAlgorithm string
	}{k.ARN, text, symmetric}, nil
}

func reEncrypt(r *request) (any, error) {
	var in struct {
		CiphertextBlob                                            []byte
		SourceKeyId, DestinationKeyId                             string
		SourceEncryptionContext, DestinationEncryptionContext     map[string]string
		SourceEncryptionAlgorithm, DestinationEncryptionAlgorithm string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	for _, algorithm := range []string{in.SourceEncryptionAlgorithm, in.DestinationEncryptionAlgorithm} {
		if err := onlySymmetric(algorithm); err != nil {
			return nil, err
		}
	}
	if err := r.context(in.SourceEncryptionContext); err != nil {
		return nil, err
	}
	from, err := r.sealedBy("kms:ReEncryptFrom", in.SourceKeyId, in.CiphertextBlob)
	if err != nil {
		return nil, err
	}
	if err := r.context(in.DestinationEncryptionContext); err != nil {
		return nil, err
	}
	to, err := r.keyFor("kms:ReEncryptTo", in.DestinationKeyId)
	if err != nil {
		return nil, err
	}
	text, err := r.keys.Decrypt(r.Context, from.ID, in.CiphertextBlob, in.SourceEncryptionContext)
	if err != nil {
		return nil, err
	}
	sealed, err := r.keys.Encrypt(r.Context, to.ID, text, in.DestinationEncryptionContext)
	if err != nil {
		return nil, err
	}
	return struct {
		CiphertextBlob                                            []byte
		SourceKeyId, KeyId                                        string
		SourceEncryptionAlgorithm, DestinationEncryptionAlgorithm string
	}{sealed, from.ARN, to.ARN, symmetric, symmetric}, nil
}

func (r *request) dataKey(plaintext bool) (any, error) {
	var in struct {
		KeyId, KeySpec    string
		NumberOfBytes     *int
		EncryptionContext map[string]string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	var n int
	switch {
	case in.KeySpec != "" && in.NumberOfBytes != nil, in.KeySpec == "" && in.NumberOfBytes == nil:
		return nil, invalid("Please specify either number of bytes or key spec.")
	case in.NumberOfBytes != nil:
		n = *in.NumberOfBytes
	case in.KeySpec == "AES_256":
		n = 32
	case in.KeySpec == "AES_128":
		n = 16
	default:
		return nil, invalid("KeySpec is AES_256 or AES_128")
	}
	if err := r.context(in.EncryptionContext); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	text, sealed, err := r.keys.GenerateDataKey(r.Context, k.ID, n, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	if !plaintext {
		text = nil
	}
	return struct {
		CiphertextBlob []byte
		Plaintext      []byte `json:",omitempty"`
		KeyId          string
	}{sealed, text, k.ARN}, nil
}

func generateRandom(r *request) (any, error) {
	var in struct{ NumberOfBytes int }
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if in.NumberOfBytes < 1 || in.NumberOfBytes > 1024 {
		return nil, invalid("NumberOfBytes is 1 to 1024")
	}
	if err := r.may("*"); err != nil {
		return nil, err
	}
	text := make([]byte, in.NumberOfBytes)
	rand.Read(text) // never fails
	return struct{ Plaintext []byte }{text}, nil
}
