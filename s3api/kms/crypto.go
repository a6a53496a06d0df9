package kms

import (
	"context"
	"crypto/rand"
)

// Encrypt encrypts a text of at most TextBytesMax bytes with the key that has this ID.
func (s *Service) Encrypt(ctx context.Context, id string, text []byte, enc map[string]string) ([]byte, error) {
	if len(text) == 0 || len(text) > TextBytesMax {
		return nil, refuse(Validation, "The plaintext must have 1 to %d bytes", TextBytesMax)
	}
	m, err := s.forUse(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.put(ctx, m, text, ofClients, enc)
}

// GenerateDataKey generates n random bytes and returns them both plain and encrypted.
func (s *Service) GenerateDataKey(ctx context.Context, id string, n int, enc map[string]string) (plain, sealed []byte, err error) {
	if n < 1 || n > 1024 {
		return nil, nil, refuse(Validation, "A data key has 1 to 1024 bytes")
	}
	m, err := s.forUse(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	plain = make([]byte, n)
	rand.Read(plain) // never fails
	sealed, err = s.put(ctx, m, plain, ofClients, enc)
	return plain, sealed, err
}

// Decrypt decrypts a result of Encrypt or GenerateDataKey. id is the ID of its key, as SealedBy returns it.
func (s *Service) Decrypt(ctx context.Context, id string, sealed []byte, enc map[string]string) ([]byte, error) {
	e, err := parseEnvelope(sealed)
	if err != nil {
		return nil, refusal(InvalidCiphertext, err, "The ciphertext is damaged, or was not made here")
	}
	if e.id != id {
		return nil, refuse(IncorrectKey, "The key ID in the request does not identify a key that can perform this operation.")
	}
	return confirmMissing(ctx, func(ctx context.Context) ([]byte, error) {
		m, err := s.forUse(ctx, id)
		if err != nil {
			return nil, err
		}
		return s.take(ctx, m, &e, ofClients, enc)
	})
}

// SealedBy returns the ID of the key that encrypted a ciphertext.
func SealedBy(sealed []byte) (string, error) {
	e, err := parseEnvelope(sealed)
	if err != nil || e.id == storeID {
		return "", refusal(InvalidCiphertext, err, "The ciphertext is damaged, or was not made here")
	}
	return e.id, nil
}

func (s *Service) forUse(ctx context.Context, id string) (*master, error) {
	m, err := s.byID(ctx, id)
	if err == nil {
		err = m.usable()
	}
	return m, err
}
