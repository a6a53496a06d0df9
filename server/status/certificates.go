package status

import (
	"time"
)

// Purposes of a Certificate.
const (
	CertificateNode      = "node"      // of a node, for the other nodes
	CertificateAuthority = "authority" // of the cluster CA, which signs the certificates of the nodes
	CertificateS3        = "s3"        // of --tls-cert, for S3 clients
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
