package pki

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// changeover is what an identity knows about CAs other than its own, while nodes change from one to the next.
type changeover struct {
	authority *topology.Authority // from the last call of Knowing
	next      *x509.Certificate   // the CA that signs now, if this node has no certificate from it yet
	before    *x509.Certificate   // the previous CA, if its certificates are still accepted
	handover  []byte              // DER: presented to nodes that only know the previous CA
	// ahead: the record is older than the node's own CA. Certificates of the previous one are accepted from all nodes, for everything.
	ahead bool
}

// Authority identifies a CA by its key, which is the same in all its certificates.
type Authority [sha256.Size]byte

func authorityOf(ca *x509.Certificate) Authority { return sha256.Sum256(ca.RawSubjectPublicKeyInfo) }

// Knowing returns the identity with what the system group has recorded about the store's CA. nil: it is the first one,
// or nothing is known yet.
func (id *Identity) Knowing(a *topology.Authority) (*Identity, error) {
	if a == id.change.authority {
		return id, nil
	}
	next := *id
	if err := next.know(a); err != nil {
		return id, err
	}
	return &next, nil
}

// know determines which CAs to trust: see the table in the package documentation.
func (id *Identity) know(a *topology.Authority) (err error) {
	recorded, ch := 1, changeover{authority: a}
	var ca *x509.Certificate
	if a != nil {
		if ca, err = x509.ParseCertificate(a.Certificate); err != nil {
			return errs.Wrap(errs.Corrupt, "pki.knowing", "the certificate authority", err)
		}
		recorded = numberOf(ca)
	}
	var before []byte
	switch own := numberOf(id.ca); {
	case recorded > own && bytes.Equal(a.Before, id.ca.Raw):
		ch.next = ca
	case recorded < own: // design rule 24
		if ch.ahead = true; !id.over {
			before, ch.handover = id.record.Before, id.record.Handover
		}
	case a != nil && bytes.Equal(a.Certificate, id.ca.Raw):
		before, ch.handover = a.Before, a.Handover
	}
	if len(before) > 0 {
		if ch.before, err = x509.ParseCertificate(before); err != nil {
			return errs.Wrap(errs.Corrupt, "pki.knowing", "the certificate authority before", err)
		}
	}
	id.change = ch
	id.cert = tls.Certificate{Certificate: [][]byte{id.leaf.Raw, id.ca.Raw}, PrivateKey: id.key, Leaf: id.leaf}
	if len(ch.handover) > 0 {
		id.cert.Certificate = append(id.cert.Certificate, ch.handover)
	}
	return nil
}

// Authority returns the identifier of the node's own CA.
func (id *Identity) Authority() Authority { return authorityOf(id.ca) }

// Replaced reports whether another CA signs for the store now, according to the last call of Knowing.
func (id *Identity) Replaced() bool { return id.change.next != nil }

// Ahead returns the node's own CA if the record from Knowing is older: the local copy of the system group is behind for
// a moment, or was permanently reset. False: the record is not older.
func (id *Identity) Ahead() (Record, bool) {
	return id.record, id.change.ahead && len(id.record.NextKey) > 0
}

// Over returns the identity that no longer trusts the CA before its own, whatever Knowing gets later. False: this is
// already the case, or nodes are still changing over.
func (id *Identity) Over() (*Identity, bool) {
	a := id.change.authority
	if id.over || id.record.Sealed == nil || a == nil || len(a.Before) > 0 || !bytes.Equal(a.Certificate, id.ca.Raw) {
		return id, false
	}
	next := *id
	next.over = true
	return &next, true
}

// Retired returns how many of the cluster's CAs no node trusts any more, as far as this identity knows.
func (id *Identity) Retired() int {
	if id.record.Sealed != nil && !id.over {
		return numberOf(id.ca) - 2
	}
	return numberOf(id.ca) - 1
}

// Among reports whether the node's CA is one of the cluster's first n.
func (id *Identity) Among(n int) bool { return numberOf(id.ca) <= n }

// Trusts reports whether a connection may continue that began with this certificate at the other end, when the
// certificate was good for everything. It must accept everything that Verify accepts now, or the other end would
// reconnect again and again.
func (id *Identity) Trusts(p Peer) bool {
	own, ch := id.Authority(), &id.change
	switch {
	case p.Authority == own || p.vouched == own:
		return true
	case ch.next != nil && p.Authority == authorityOf(ch.next):
		return true
	case ch.before != nil && p.Authority == authorityOf(ch.before):
		return ch.ahead || !ch.authority.OnlyRenews
	}
	return false
}

// Verify checks the certificates that the other end of a connection presented, its own first. They must be from a node
// of this store, and signed by this node's CA, by the previous one, or by the next one. Verify does not know whether
// the node is (still) a member.
func (id *Identity) Verify(certs []*x509.Certificate, now time.Time) (Peer, error) {
	p, err := verify(certs, id.ca, id.StoreID, now)
	if !errs.Is(err, errs.Foreign) {
		return p, err
	}
	if next := id.successor(certs); next != nil {
		if p, nerr := verify(certs, next, id.StoreID, now); nerr == nil {
			if id.Succeeded != nil {
				id.Succeeded()
			}
			p.vouched = id.Authority()
			return p, nil
		}
	}
	if id.change.before == nil {
		return p, err
	}
	old, oerr := verify(certs, id.change.before, id.StoreID, now)
	if oerr != nil {
		return p, err
	}
	if a := id.change.authority; !id.change.ahead {
		if !slices.Contains(a.Waiting, old.Node) {
			return Peer{}, errs.New(errs.AccessDenied, "pki.verify", string(old.Node),
				"the certificate is from the cluster's previous authority, and the node has a newer one: if its data directory came from a backup, restore the newest node.pem, or remove the node and let it join again")
		}
		old.Replaced = a.OnlyRenews
	}
	return old, nil
}

// successor returns the CA that follows this node's, as recorded or as those certificates prove; nil: there is none.
func (id *Identity) successor(certs []*x509.Certificate) *x509.Certificate {
	if id.change.next != nil {
		return id.change.next
	}
	for _, c := range certs[min(1, len(certs)):] {
		if signedCA(id.ca, c) && !bytes.Equal(c.Raw, id.ca.Raw) {
			return c
		}
	}
	return nil
}
