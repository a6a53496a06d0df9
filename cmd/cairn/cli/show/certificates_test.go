package show

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestCertificatesShowTheFewestDaysLeft(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	const day = 24 * time.Hour
	var b strings.Builder
	s := status.Status{Certificates: []status.Certificate{status.NewCertificate(status.CertificateNode, "a", now.Add(50*day), now),
		status.NewCertificate(status.CertificateNode, "b", now.Add(day), now), status.NewCertificate(status.CertificateAuthority, "",
			now.Add(900*day), now)}}
	printCertificates(&b, &s)
	if want := "certificates   nodes 1 day left   authority 900 days left\n"; b.String() != want {
		t.Errorf("%q, want %q", b.String(), want)
	}
}
