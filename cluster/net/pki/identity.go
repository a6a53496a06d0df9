package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Types of the PEM blocks in a node's file. Releases that cannot replace a CA ignore all but the first three.
const (
	pemCertificate = "CERTIFICATE"
	pemKey         = "PRIVATE KEY"
	pemSeal        = "CAIRN SEAL KEY"
	pemSealSum     = "CAIRN SEAL KEY CHECKSUM" // since 0.5.0
	pemSealed      = "CAIRN AUTHORITY"
	pemBefore      = "CAIRN AUTHORITY BEFORE"
	pemOver        = "CAIRN AUTHORITY ENDED" // the previous CA, when no node has a certificate from it any more
	pemHandover    = "CAIRN HANDOVER"
	pemNextKey     = "CAIRN NEXT KEY"
	pemKeyBefore   = "CAIRN KEY BEFORE"
)

// Identity is a node's certificate with its key, and the CA that it trusts. It is immutable; renewal creates another
// one.
type Identity struct {
	Node    topology.NodeID
	StoreID string
	Seal    SealKey // opens the CA in the system group

	leaf, ca *x509.Certificate
	key      *ecdsa.PrivateKey
	cert     tls.Certificate

	record Record // of the CA, if it replaced another one
	over   bool   // no node has a certificate from that other CA any more

	// Succeeded is called when another node presents a certificate from the CA that follows this node's. Then this node
	// must get one from that CA, too. nil: no callback. It must be quick.
	Succeeded func()
	change    changeover
}

// NewIdentity combines certificates (DER) and a key.
func NewIdentity(cert, ca []byte, key *ecdsa.PrivateKey, seal SealKey) (*Identity, error) {
	return identityOf(cert, ca, key, &seal)
}

func identityOf(cert, ca []byte, key *ecdsa.PrivateKey, seal *SealKey) (*Identity, error) {
	const op = "pki.identity"
	leaf, err := x509.ParseCertificate(cert)
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, op, "", err)
	}
	root, err := x509.ParseCertificate(ca)
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, op, "", err)
	}
	store, node, err := names(leaf)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errs.New(errs.Corrupt, op, string(node), "the key does not belong to the certificate")
	}
	if !root.IsCA || leaf.CheckSignatureFrom(root) != nil {
		return nil, errs.New(errs.Foreign, op, string(node), "the certificate is not signed by the CA in the same file")
	}
	id := &Identity{Node: node, StoreID: store, Seal: *seal, leaf: leaf, ca: root, key: key}
	return id, id.know(nil)
}

// Identity combines an issued certificate with its key.
func (is *Issued) Identity(key *ecdsa.PrivateKey) (*Identity, error) {
	id, err := NewIdentity(is.Certificate, is.CA, key, is.Seal)
	if err == nil {
		err = id.follow(is.Record, false)
	}
	return id, err
}

// follow records the CA that the node's own CA replaced. The zero Record means that there is none.
func (id *Identity) follow(r Record, over bool) error {
	if r.Sealed == nil && r.Before == nil {
		return nil
	}
	before, err := x509.ParseCertificate(r.Before)
	if err != nil || r.Sealed == nil || !vouches(before, r.Handover, id.ca) {
		return errs.New(errs.Corrupt, "pki.identity", string(id.Node), "the record of the previous CA does not belong to this one")
	}
	id.record, id.over = r, over
	id.record.Certificate = id.ca.Raw
	return id.know(nil)
}

// NewNode returns the identity of a node whose process has the CA: the node that creates the store.
func (ca *CA) NewNode(node topology.NodeID, seal SealKey, now time.Time) (*Identity, error) {
	return ca.newNode(node, &seal, now)
}

func (ca *CA) newNode(node topology.NodeID, seal *SealKey, now time.Time) (*Identity, error) {
	key, csr, err := NewRequest(node)
	if err != nil {
		return nil, err
	}
	cert, err := ca.Issue(csr, node, now, topology.Time{})
	if err != nil {
		return nil, err
	}
	return identityOf(cert, ca.Cert(), key, seal)
}

// Encode returns the identity as a file of PEM blocks: the node's certificate, the CA's, the node's key and the seal
// key. If the CA replaced another one, its record follows. The file is secret: it needs mode 0600.
func (id *Identity) Encode() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(id.key)
	if err != nil {
		return nil, errs.Wrap(errs.Other, "pki.encode", string(id.Node), err)
	}
	r, before := &id.record, pemBefore
	if id.over {
		before = pemOver
	}
	var out []byte
	for _, b := range []pem.Block{
		{Type: pemCertificate, Bytes: id.leaf.Raw}, {Type: pemCertificate, Bytes: id.ca.Raw},
		{Type: pemKey, Bytes: der}, {Type: pemSealSum, Bytes: sealChecksum(id.Seal[:])}, {Type: pemSeal, Bytes: id.Seal[:]},
		{Type: pemSealed, Bytes: r.Sealed}, {Type: before, Bytes: r.Before}, {Type: pemHandover, Bytes: r.Handover},
		{Type: pemNextKey, Bytes: r.NextKey}, {Type: pemKeyBefore, Bytes: r.KeyBefore},
	} {
		if len(b.Bytes) > 0 {
			out = append(out, pem.EncodeToMemory(&b)...)
		}
	}
	return out, nil
}

// sealChecksum protects the seal key, which no signature covers.
func sealChecksum(seal []byte) []byte {
	sum := sha256.Sum256(append([]byte(pemSealSum), seal...))
	return sum[:6]
}

// Decode is the inverse of Encode. Blocks of other types are ignored.
func Decode(file []byte) (*Identity, error) {
	const op = "pki.decode"
	var certs [][]byte
	var key *ecdsa.PrivateKey
	var seal SealKey
	var record Record
	var checksum []byte
	sealed, over := false, false
	for b, rest := pem.Decode(file); b != nil; b, rest = pem.Decode(rest) {
		switch b.Type {
		case pemCertificate:
			certs = append(certs, b.Bytes)
		case pemKey:
			var err error
			if key, err = parseKey(b.Bytes); err != nil {
				return nil, errs.Wrap(errs.Corrupt, op, "", err)
			}
		case pemSeal:
			sealed = copy(seal[:], b.Bytes) == len(seal) && len(b.Bytes) == len(seal)
		case pemSealSum:
			checksum = b.Bytes
		case pemSealed:
			record.Sealed = b.Bytes
		case pemBefore, pemOver:
			record.Before, over = b.Bytes, b.Type == pemOver
		case pemHandover:
			record.Handover = b.Bytes
		case pemNextKey:
			record.NextKey = b.Bytes
		case pemKeyBefore:
			record.KeyBefore = b.Bytes
		}
	}
	if len(certs) != 2 || key == nil || !sealed {
		return nil, errs.New(errs.Corrupt, op, "", "the node's identity is incomplete: restore the file, or let the node join again under another name")
	}
	if checksum != nil && !bytes.Equal(checksum, sealChecksum(seal[:])) {
		return nil, errs.New(errs.Corrupt, op, "", "the cluster's secret does not match its checksum")
	}
	id, err := NewIdentity(certs[0], certs[1], key, seal)
	if err == nil {
		err = id.follow(record, over)
	}
	if err != nil {
		return nil, err
	}
	return id, nil
}

// CA returns the CA's certificate in DER. It must not be modified.
func (id *Identity) CA() []byte { return id.ca.Raw }

// Pin returns the pin of the CA.
func (id *Identity) Pin() Pin { return sha256.Sum256(id.ca.Raw) }

// NotAfter returns when the certificate expires.
func (id *Identity) NotAfter() time.Time { return id.leaf.NotAfter }

// CANotAfter returns when the CA expires.
func (id *Identity) CANotAfter() time.Time { return id.ca.NotAfter }

// RenewAt returns when a third of the certificate's life is left. The beginning of its validity does not show how long
// its life is: see CA.Issue.
func (id *Identity) RenewAt() time.Time {
	return id.leaf.NotAfter.Add(-min(NodeLife, id.leaf.NotAfter.Sub(id.leaf.NotBefore)) / 3)
}

// Early reports whether the certificate becomes valid later than now, by more than clocks may differ. Then it was
// signed by a clock that was ahead, and nodes of earlier releases reject it until that time.
func (id *Identity) Early(now time.Time) bool { return now.Add(skew).Before(id.leaf.NotBefore) }

// Request returns a new key and the request for the next certificate.
func (id *Identity) Request() (*ecdsa.PrivateKey, []byte, error) { return NewRequest(id.Node) }

// Renewed returns the identity with a new certificate for the same node. The issuer, a member or this node, is also
// trusted to provide the CA. The exception is a CA older than the node's own, because other nodes accept no
// certificates of such a CA from a node that has a newer one.
func (id *Identity) Renewed(is Issued, key *ecdsa.PrivateKey) (*Identity, error) {
	return id.renewed(&is, key)
}

func (id *Identity) renewed(is *Issued, key *ecdsa.PrivateKey) (*Identity, error) {
	const op = "pki.renew"
	if is.CA == nil {
		is.CA, is.Seal, is.Record = id.ca.Raw, id.Seal, Record{}
	}
	next, err := is.Identity(key)
	if err != nil {
		return nil, err
	}
	next.Succeeded = id.Succeeded
	switch {
	case next.Node != id.Node || next.StoreID != id.StoreID:
		return nil, errs.Newf(errs.Foreign, op, string(id.Node), "the new certificate is for %s of store %s", next.Node, next.StoreID)
	case numberOf(next.ca) < numberOf(id.ca):
		return nil, errs.New(errs.Unavailable, op, string(id.Node), "whoever signed the certificate does not know the cluster's new authority yet")
	case bytes.Equal(next.ca.Raw, id.ca.Raw) && id.record.Sealed != nil:
		return next, next.follow(id.record, id.over)
	}
	return next, nil
}

// SignOwn signs the next certificate of this node with the store's CA, without another node. For the times, see
// CA.Issue.
func (id *Identity) SignOwn(r Record, csr []byte, now time.Time, sure topology.Time) (Issued, error) {
	ca, err := id.Open(r)
	if err != nil {
		return Issued{}, err
	}
	return ca.Sign(csr, id.Node, now, sure)
}

// Peer is the content of a verified certificate.
type Peer struct {
	Node topology.NodeID
	// Expired permits renewal and nothing else. So does Replaced, which means that the certificate is from the previous
	// CA.
	Expired, Replaced bool
	Authority         Authority
	vouched           Authority // the CA that vouches for Authority, if Verify learned of that only from the other end; otherwise zero
}

func verify(certs []*x509.Certificate, ca *x509.Certificate, storeID string, now time.Time) (Peer, error) {
	const op = "pki.verify"
	if len(certs) == 0 {
		return Peer{}, errs.New(errs.AccessDenied, op, "", "no certificate was shown")
	}
	leaf := certs[0]
	store, node, err := names(leaf)
	if err != nil {
		return Peer{}, err
	}
	if store != storeID {
		return Peer{}, errs.Newf(errs.Foreign, op, string(node),
			"the certificate is of store %s, this store is %s: an address leads to another cluster, or the node's files came from one", store, storeID)
	}
	// The time is checked below, with a helpful message. Here, any moment of the certificate's life is sufficient.
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	at := later(later(leaf.NotBefore, ca.NotBefore), earlier(leaf.NotAfter, now))
	if _, err := leaf.Verify(x509.VerifyOptions{Roots: pool, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		if len(certs) > 1 && numberOf(certs[1]) > numberOf(ca) {
			err = LaterAuthorityError{err}
		}
		return Peer{}, &errs.Error{Kind: errs.Foreign, Op: op, Subject: string(node), Err: err,
			Detail: "the certificate names this store but is not signed by its CA: let the node join with a token of this store"}
	}
	// A certificate that becomes valid later than now is accepted. It proves only that one of two clocks is wrong, and the
	// CA did sign it. A node that has lost its metadata may have no better time than that of a clock that was years
	// behind. If it rejected the others for that, it could never learn the time from them.
	return Peer{Node: node, Expired: now.After(leaf.NotAfter.Add(skew)), Authority: authorityOf(ca)}, nil
}

// LaterAuthorityError is the cause of a failed verification if the certificate claims to be from a later CA of this
// store. Nothing proves that claim.
type LaterAuthorityError struct{ error }

// Claim returns the store and the node that certificates name, without any verification, or empty strings.
func Claim(certs []*x509.Certificate) (storeID string, node topology.NodeID) {
	if len(certs) > 0 {
		storeID, node, _ = names(certs[0])
	}
	return storeID, node
}

// names returns the store and the node that a node's certificate names.
func names(leaf *x509.Certificate) (storeID string, node topology.NodeID, err error) {
	for _, u := range leaf.URIs {
		name, ok := strings.CutPrefix(u.Path, "/node/")
		if u.Scheme == "cairn" && ok && CheckNodeName(topology.NodeID(name)) == nil {
			return u.Host, topology.NodeID(name), nil
		}
	}
	return "", "", errs.Newf(errs.Foreign, "pki.names", leaf.Subject.CommonName, "not the certificate of a cairn node")
}

// ServerTLS returns a configuration that requests a certificate from callers, but does not check it. Verify does so
// after the handshake, so that a rejection can explain the reason.
func (id *Identity) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		DynamicRecordSizingDisabled: true, // few connections, used for a long time
		Certificates:                []tls.Certificate{id.cert},
		ClientAuth:                  tls.RequestClientCert,
		SessionTicketsDisabled:      true,
	}
}

// ClientTLS returns a configuration that presents the node's certificate, but does not check the other end's. Verify
// must do so after the handshake, before anything is sent.
func (id *Identity) ClientTLS() *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		DynamicRecordSizingDisabled: true,
		Certificates:                []tls.Certificate{id.cert},
		InsecureSkipVerify:          true, // host names mean nothing here: see Verify
	}
}
