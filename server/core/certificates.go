package core

import (
	"cairn/server/status"
)

// certificatesHere returns the certificates that this node presents to clients and other nodes, and that of the cluster
// CA.
func (c *Core) certificatesHere() (out []status.Certificate) {
	now, name := c.env.Now(), string(c.nodeID())
	if c.env.S3Until != nil {
		out = append(out, status.NewCertificate(status.CertificateS3, name, c.env.S3Until(), now))
	}
	if c.node == nil {
		return out
	}
	if id := c.node.identity.Load(); id != nil {
		out = append(out, status.NewCertificate(status.CertificateNode, name, id.NotAfter(), now),
			status.NewCertificate(status.CertificateAuthority, "", id.CANotAfter(), now))
	}
	return out
}
