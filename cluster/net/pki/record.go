package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Record is a CA as the system group stores it. If the CA replaced another one, each node also has all of it in its own
// file. The fields after Certificate are in the system group only while nodes change over.
type Record struct {
	Sealed      []byte // by CA.Seal
	Certificate []byte // DER; not set for a store's first CA
	Before      []byte // DER: the certificate of the previous CA
	Handover    []byte // DER: the certificate of this CA, signed by the previous one
	NextKey     []byte // the key that opens Sealed, sealed with the previous key
	KeyBefore   []byte // the previous key, sealed with the one that opens Sealed
}

// sealedKeyFor is the purpose for which a seal key is sealed.
const sealedKeyFor = "cairn seal key"

// Successor is a new CA with everything that is recorded about it.
type Successor struct {
	CA     *CA
	Seal   SealKey
	Record Record
}

// Succeed creates a CA that replaces this one. seal is the key that opens this one.
func (ca *CA) Succeed(seal SealKey, now time.Time) (*Successor, error) {
	return ca.succeed(&seal, now)
}

func (ca *CA) succeed(seal *SealKey, now time.Time) (*Successor, error) {
	next, err := makeCA(ca.storeID, numberOf(ca.cert)+1, now)
	if err != nil {
		return nil, err
	}
	s := &Successor{CA: next, Seal: NewSealKey()}
	s.Record.Certificate, s.Record.Before = next.cert.Raw, ca.cert.Raw
	if s.Record.Sealed, err = next.Seal(s.Seal); err != nil {
		return nil, err
	}
	if s.Record.Handover, err = x509.CreateCertificate(rand.Reader, next.cert, ca.cert, next.key.Public(), ca.key); err != nil {
		return nil, errs.Wrap(errs.Other, "pki.succeed", ca.storeID, err)
	}
	s.Record.NextKey, s.Record.KeyBefore = seal.Seal(s.Seal[:], sealedKeyFor), s.Seal.Seal(seal[:], sealedKeyFor)
	return s, nil
}

// openKey opens a seal key that was sealed with another one.
func openKey(sealed []byte, with *SealKey) (k SealKey, err error) {
	b, err := with.Open(sealed, sealedKeyFor)
	if err == nil && copy(k[:], b) != len(k) {
		err = errs.New(errs.Corrupt, "pki.open_key", "", "a seal key of another length")
	}
	return k, errs.Wrap(errs.Corrupt, "pki.open_key", "a seal key", err)
}

// Signer is a store's CA that can sign.
type Signer struct {
	*CA
	Seal   SealKey  // opens the CA in the system group
	Before *SealKey // opened the previous CA; nil: nothing is sealed with it any more
	keep   Record   // for the nodes' files
}

// Open opens the recorded CA, which is the node's own or the one that follows it. The local record of the system group
// may be missing (the zero Record), or older than the node's own CA. Then Open uses the node's file. Unavailable:
// neither is available.
func (id *Identity) Open(r Record) (*Signer, error) {
	const op = "pki.open"
	seal, follows, over := id.Seal, bytes.Equal(r.Before, id.ca.Raw), false
	switch {
	case follows:
		if k, err := openKey(r.NextKey, &id.Seal); err == nil {
			seal = k
		}
	case id.record.Sealed != nil && !bytes.Equal(r.Certificate, id.ca.Raw):
		r, over = id.record, id.over
	case len(r.Sealed) == 0:
		return nil, errs.New(errs.Unavailable, op, string(id.Node), "there is no copy of the certificate authority here: another node has one")
	}
	ca, err := Unseal(r.Sealed, seal)
	if err != nil {
		return nil, err
	}
	if !follows && ca.Pin() != id.Pin() || follows && !vouches(id.ca, r.Handover, ca.cert) {
		return nil, errs.New(errs.Foreign, op, string(id.Node), "the store has another CA than this node trusts")
	}
	s := &Signer{CA: ca, Seal: seal}
	if k, err := openKey(r.KeyBefore, &seal); !over && len(r.KeyBefore) > 0 && err == nil {
		s.Before = &k
	}
	switch {
	case len(r.Before) == 0 || over: // all nodes have it
	case follows || id.record.Sealed == nil:
		s.keep = r
	default:
		s.keep = id.record // complete, even if the system group now needs only a part
	}
	return s, nil
}

// vouches reports whether a CA signed the certificate (DER) of the one that follows it. The time of the signature does
// not matter.
func vouches(ca *x509.Certificate, handover []byte, next *x509.Certificate) bool {
	h, err := x509.ParseCertificate(handover)
	return err == nil && signedCA(ca, h) && bytes.Equal(h.RawSubjectPublicKeyInfo, next.RawSubjectPublicKeyInfo)
}

func signedCA(ca, next *x509.Certificate) bool {
	return next.IsCA && next.CheckSignatureFrom(ca) == nil
}

// Issued is a node's certificate as its issuer returns it.
type Issued struct {
	Certificate []byte  // DER
	CA          []byte  // DER; nil: as in the previous certificate, which then also applies to Seal and Record
	Seal        SealKey // opens that CA in the system group
	Record      Record  // of a CA that others may not know yet; otherwise zero
}

// Sign is CA.Issue with everything that belongs in the node's file.
func (s *Signer) Sign(csr []byte, node topology.NodeID, now time.Time, sure topology.Time) (Issued, error) {
	cert, err := s.Issue(csr, node, now, sure)
	return Issued{Certificate: cert, CA: s.Cert(), Seal: s.Seal, Record: s.keep}, err
}
