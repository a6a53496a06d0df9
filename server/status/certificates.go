package status

import (
	"fmt"
	"time"
)

// Purposes of a Certificate.
const (
	CertificateNode      = "node"      // of a node, for the other nodes
	CertificateAuthority = "authority" // of the cluster CA, which signs the certificates of the nodes
	CertificateS3        = "s3"        // of --tls-cert, for S3 clients
)

// Days left from which on an operator should act. Nodes renew their certificates when 30 days are left.
const (
	certificateDays = 30
	authorityDays   = 365
)

// Certificate describes a certificate and when it expires.
type Certificate struct {
	Of       string    `json:"of"`             // "node", "authority" or "s3"
	Node     string    `json:"node,omitempty"` // the node that uses it; empty for the CA
	NotAfter time.Time `json:"not_after"`
	DaysLeft int       `json:"days_left"` // whole days; negative after the expiration
}

// NewCertificate returns the state of a certificate at the time now.
func NewCertificate(of, node string, notAfter, now time.Time) Certificate {
	left := notAfter.Sub(now)
	days := int(left / (24 * time.Hour))
	if left < 0 {
		days--
	}
	return Certificate{Of: of, Node: node, NotAfter: notAfter.UTC(), DaysLeft: days}
}

// Warning returns when a certificate expires and, after a colon, what to do. It returns "" unless that is soon.
func (c Certificate) Warning() string {
	expired, left, date := c.DaysLeft < 0, Plural(c.DaysLeft, "day"), c.NotAfter.Format(time.DateOnly)
	switch {
	case c.Of == CertificateAuthority && expired:
		return fmt.Sprintf("the certificate authority of the cluster expired on %s: to replace it, run 'cairn cluster rotate-ca'", date)
	case c.Of == CertificateAuthority && c.DaysLeft < authorityDays:
		return fmt.Sprintf("the certificate authority of the cluster expires in %s, on %s: to replace it, run 'cairn cluster rotate-ca'", left, date)
	case c.Of == CertificateNode && expired:
		return fmt.Sprintf("the certificate of node %s expired on %s, and its renewal failed: "+
			"see its log, and check that it can reach another node's cluster port", c.Node, date)
	case c.Of == CertificateNode && c.DaysLeft < certificateDays:
		return fmt.Sprintf("the certificate of node %s expires in %s, on %s, and its renewal failed: "+
			"see its log, and check that it can reach another node's cluster port", c.Node, left, date)
	case c.Of == CertificateS3 && expired:
		return fmt.Sprintf("the S3 certificate of node %s expired on %s: clients refuse it. "+
			"Write a new one to the files of --tls-cert and --tls-key. cairn reloads them automatically", c.Node, date)
	case c.Of == CertificateS3 && c.DaysLeft < certificateDays:
		return fmt.Sprintf("the S3 certificate of node %s expires in %s, on %s: "+
			"write a new one to the files of --tls-cert and --tls-key. cairn reloads them automatically", c.Node, left, date)
	}
	return ""
}
