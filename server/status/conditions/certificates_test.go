package conditions

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestCertificateWarnings(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	const day = 24 * time.Hour
	for _, c := range []struct {
		of   string
		left time.Duration
		days int
		want string // "": no warning
	}{
		{status.CertificateNode, 31 * day, 31, ""},
		{status.CertificateNode, 30*day - time.Minute, 29, "its renewal failed"},
		{status.CertificateS3, 30*day + time.Minute, 30, ""},
		{status.CertificateS3, time.Hour, 0, "--tls-cert"},
		{status.CertificateS3, -time.Hour, -1, "expired on 2030-01-01"},
		{status.CertificateAuthority, 365*day + time.Minute, 365, ""},
		{status.CertificateAuthority, 365*day - time.Minute, 364, "cairn cluster rotate-ca"},
	} {
		got := status.NewCertificate(c.of, "n1", now.Add(c.left), now)
		title, advice := describeCertificate(got, "node n1")
		w := title + advice
		if got.DaysLeft != c.days || (w == "") != (c.want == "") || !strings.Contains(w, c.want) {
			t.Errorf("%s, %v left: %+v: %q", c.of, c.left, got, w)
		}
	}
}
