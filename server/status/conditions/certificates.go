package conditions

import (
	"fmt"
	"time"

	"cairn/server/status"
)

// Days left from which on an operator should act. Nodes renew their certificates when 30 days are left.
const (
	certificateDays = 30
	authorityDays   = 365
)

func certificates(v *View) (all []found) {
	for _, c := range v.Status.Certificates {
		title, advice := describeCertificate(c, nodeName(c.Node))
		if title == "" {
			continue
		}
		f := found{subject: c.Of + ":" + c.Node, title: title, text: advice}
		if c.DaysLeft < 0 {
			f.severity = status.Critical
		}
		var nodes []string // that have the same one
		for _, o := range v.Status.Certificates {
			if o.Of == c.Of && o.NotAfter.Equal(c.NotAfter) {
				nodes = append(nodes, o.Node)
			}
		}
		if len(nodes) > 1 {
			shared, _ := describeCertificate(c, "nodes "+list(nodes, namesMax))
			f.warning = shared + ". " + advice
		}
		all = append(all, f)
	}
	return all
}

// describeCertificate returns when a certificate expires and what to do, or nothing unless that is soon. users names the
// nodes that have it.
func describeCertificate(c status.Certificate, users string) (title, advice string) {
	date := c.NotAfter.Format(time.DateOnly)
	ends := fmt.Sprintf("expires in %s, on %s", status.Plural(c.DaysLeft, "day"), date)
	if c.DaysLeft < 0 {
		ends = "expired on " + date
	}
	switch {
	case c.Of == status.CertificateAuthority && c.DaysLeft < authorityDays:
		return "The certificate authority of the cluster " + ends, "To replace it, run 'cairn cluster rotate-ca'"
	case c.Of == status.CertificateNode && c.DaysLeft < certificateDays:
		return fmt.Sprintf("The certificate of %s %s, and its renewal failed", users, ends),
			"See its log, and check that it can reach another node's cluster port"
	case c.Of == status.CertificateS3 && c.DaysLeft < certificateDays:
		advice = "Write a new one to the files of --tls-cert and --tls-key. cairn reloads them automatically"
		if c.DaysLeft < 0 {
			advice = "Clients refuse it. " + advice
		}
		return fmt.Sprintf("The S3 certificate of %s %s", users, ends), advice
	}
	return "", ""
}
