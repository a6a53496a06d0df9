package server

import (
	"crypto/tls"
	"net"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/netutil/tlsreload"
)

// loadAdminTLS returns the settings of the admin address, or nil if it uses no TLS.
func loadAdminTLS(cfg *config.Config) (*tls.Config, error) {
	if _, err := admin.ReadAuthorities(cfg.AdminCA); err != nil || !cfg.AdminTLS {
		return nil, err
	}
	pair, err := tlsreload.Load(cfg.TLSCert, cfg.TLSKey, nil)
	if err != nil {
		return nil, err
	}
	settings := pair.Config()
	current := settings.GetCertificate
	settings.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		// Local commands expect the certificate that is in the file now. The pair of S3 reports errors.
		_, _ = pair.Reload()
		return current(hello)
	}
	return settings, nil
}

func (s *Server) withAdminTLS(l net.Listener) net.Listener {
	if s.adminTLS == nil {
		return l
	}
	return tls.NewListener(l, s.adminTLS)
}
