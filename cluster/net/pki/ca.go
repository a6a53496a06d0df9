package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/url"
	"strconv"
	"strings"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// Lifetimes.
const (
	CALife   = 10 * 365 * 24 * time.Hour
	NodeLife = 90 * 24 * time.Hour
	// skew is how far the clocks of nodes may differ without a certificate being rejected for it.
	skew = 15 * time.Minute
)

// caBegin returns when the validity of all CAs begins. It is in the past, because the clock of the node that creates a
// CA may be ahead, and no other node would take part until its clock has caught up.
func caBegin() time.Time { return time.Unix(0, 0) }

// NodeNameBytesMax is the maximum length of a node's name.
const NodeNameBytesMax = 63

// Pin is the SHA-256 of a CA's certificate.
type Pin [sha256.Size]byte

// SealKey seals the CA's key.
type SealKey = seal.Key

// NewSealKey returns a random key.
func NewSealKey() SealKey { return seal.NewKey() }

// CA signs the certificates of one store's nodes. It is safe for concurrent use.
type CA struct {
	storeID string
	cert    *x509.Certificate
	key     *ecdsa.PrivateKey
}

// NewCA returns the CA of a new store.
func NewCA(storeID string, now time.Time) (*CA, error) { return makeCA(storeID, 1, now) }

// makeCA returns a store's CA with this number; see numberOf.
func makeCA(storeID string, number int, now time.Time) (*CA, error) {
	const op = "pki.new_ca"
	if storeID == "" || strings.ContainsAny(storeID, "/?#@:% ") {
		return nil, errs.Newf(errs.InvalidArgument, op, storeID, "not a store id")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, errs.Wrap(errs.Other, op, storeID, err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, errs.Wrap(errs.Other, op, storeID, err)
	}
	subject := pkix.Name{Organization: []string{"cairn"}, CommonName: "cairn store " + storeID}
	if number > 1 {
		subject.SerialNumber = strconv.Itoa(number)
	}
	tmpl := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               subject,
		URIs:                  []*url.URL{{Scheme: "cairn", Host: storeID, Path: "/ca"}},
		NotBefore:             caBegin(),
		NotAfter:              now.Add(CALife),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, errs.Wrap(errs.Other, op, storeID, err)
	}
	return newCA(der, key)
}

// numberOf returns how many CAs the store has had, including this one. The first one has no number in its certificate,
// and counts as 1.
func numberOf(ca *x509.Certificate) int {
	n, _ := strconv.Atoi(ca.Subject.SerialNumber)
	return max(n, 1)
}

func newCA(der []byte, key *ecdsa.PrivateKey) (*CA, error) {
	const op = "pki.ca"
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, op, "", err)
	}
	if !cert.IsCA || len(cert.URIs) != 1 || cert.URIs[0].Scheme != "cairn" || cert.URIs[0].Path != "/ca" {
		return nil, errs.New(errs.Foreign, op, cert.Subject.CommonName, "not a certificate of a store's CA")
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return nil, errs.New(errs.Corrupt, op, cert.Subject.CommonName, "the key does not belong to the certificate")
	}
	return &CA{storeID: cert.URIs[0].Host, cert: cert, key: key}, nil
}

// StoreID returns the ID of the store to which the CA belongs.
func (ca *CA) StoreID() string { return ca.storeID }

// Cert returns the CA's certificate in DER. It must not be modified.
func (ca *CA) Cert() []byte { return ca.cert.Raw }

// Pin returns the value that identifies the CA in tokens.
func (ca *CA) Pin() Pin { return sha256.Sum256(ca.cert.Raw) }

// sealedFor is the purpose for which a CA is sealed.
const sealedFor = "cairn ca"

// Seal encodes the CA and its key for the system group, as sealed PEM blocks. Every call returns different bytes.
func (ca *CA) Seal(k SealKey) ([]byte, error) {
	return ca.sealWith(&k)
}

func (ca *CA) sealWith(k *SealKey) ([]byte, error) {
	const op = "pki.seal"
	der, err := x509.MarshalPKCS8PrivateKey(ca.key)
	if err != nil {
		return nil, errs.Wrap(errs.Other, op, ca.storeID, err)
	}
	plain := pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: ca.cert.Raw})
	plain = append(plain, pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der})...)
	return k.Seal(plain, sealedFor), nil
}

// Unseal is the inverse of Seal.
func Unseal(sealed []byte, k SealKey) (*CA, error) {
	return unsealWith(sealed, &k)
}

func unsealWith(sealed []byte, k *SealKey) (*CA, error) {
	const op = "pki.unseal"
	plain, err := k.Open(sealed, sealedFor)
	if err != nil {
		return nil, errs.Newf(errs.Corrupt, op, "", "the store's CA %v: run the same version on all nodes; a node whose seal key does not open it must join again", err)
	}
	var cert []byte
	var key *ecdsa.PrivateKey
	for b, rest := pem.Decode(plain); b != nil; b, rest = pem.Decode(rest) {
		switch b.Type {
		case pemCertificate:
			cert = b.Bytes
		case pemKey:
			if key, err = parseKey(b.Bytes); err != nil {
				return nil, errs.Wrap(errs.Corrupt, op, "", err)
			}
		}
	}
	if cert == nil || key == nil {
		return nil, errs.New(errs.Corrupt, op, "", "the sealed CA is incomplete")
	}
	return newCA(cert, key)
}

// Issue signs the certificate of a node whose request is csr (DER), and returns it in DER. The caller must make sure
// that the node is the one that it claims to be, and a member.
//
// The certificate expires a NodeLife after now. It becomes valid no later than sure, because nodes of earlier releases
// reject a certificate that begins later than their clocks say. If this node's clock is ahead, they would do so until
// theirs have caught up. If sure is not known, the certificate begins with the CA.
func (ca *CA) Issue(csr []byte, node topology.NodeID, now time.Time, sure topology.Time) ([]byte, error) {
	const op = "pki.issue"
	if err := CheckNodeName(node); err != nil {
		return nil, err
	}
	req, err := x509.ParseCertificateRequest(csr)
	if err == nil {
		err = req.CheckSignature()
	}
	if err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, op, string(node), err)
	}
	pub, ok := req.PublicKey.(*ecdsa.PublicKey)
	if !ok || pub.Curve != elliptic.P256() {
		return nil, errs.New(errs.InvalidArgument, op, string(node), "the request's key is not ECDSA P-256")
	}
	if now.After(ca.cert.NotAfter) {
		return nil, errs.Newf(errs.Unavailable, op, string(node), "the store's CA expired on %s (is this machine's clock right?)", ca.cert.NotAfter.Format(time.DateOnly))
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, errs.Wrap(errs.Other, op, string(node), err)
	}
	begin := ca.cert.NotBefore
	if sure.Known() {
		begin = later(earlier(now, sure.Std()).Add(-skew), begin)
	}
	tmpl := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{Organization: []string{"cairn"}, CommonName: string(node)},
		URIs:         []*url.URL{nodeURI(ca.storeID, node)},
		NotBefore:    begin,
		NotAfter:     earlier(now.Add(NodeLife), ca.cert.NotAfter),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, ca.cert, pub, ca.key)
	return der, errs.Wrap(errs.Other, op, string(node), err)
}

// CheckNodeName returns an error if a name is invalid. Letters, digits, '-', '_' and '.' are allowed.
func CheckNodeName(node topology.NodeID) error {
	bad := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_' || r == '.')
	}
	if node == "" || node == "." || node == ".." || len(node) > NodeNameBytesMax || strings.ContainsFunc(string(node), bad) {
		return errs.Newf(errs.InvalidArgument, "pki.node_name", fmt.Sprintf("%.80q", node),
			"a node's name has 1 to %d letters, digits, '-', '_' or '.'", NodeNameBytesMax)
	}
	return nil
}

func nodeURI(storeID string, node topology.NodeID) *url.URL {
	return &url.URL{Scheme: "cairn", Host: storeID, Path: "/node/" + string(node)}
}

// NewRequest returns a new key for a node, and the request (PKCS 10, DER) for its certificate.
func NewRequest(node topology.NodeID) (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, errs.Wrap(errs.Other, "pki.request", string(node), err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: string(node)}}, key)
	if err != nil {
		return nil, nil, errs.Wrap(errs.Other, "pki.request", string(node), err)
	}
	return key, csr, nil
}

func parseKey(der []byte) (*ecdsa.PrivateKey, error) {
	var k crypto.PrivateKey
	k, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("a %T is not an ECDSA key", k)
	}
	return key, nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
