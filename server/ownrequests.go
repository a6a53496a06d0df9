package server

import (
	"crypto/subtle"
	"crypto/tls"
	"net/http"

	"cairn/server/config"
)

// secureOwnRequests makes the requests of --apply count as secure transport, like those of a trusted proxy. They never
// leave this machine. Their address would prove nothing, because a proxy on this machine has it too.
func (s *Server) secureOwnRequests(next http.Handler) http.Handler {
	if s.cfg.Apply == "" || s.tls != nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token := r.Header[config.OwnRequestHeader]; len(token) == 1 && subtle.ConstantTimeCompare([]byte(token[0]), []byte(s.ownToken)) == 1 {
			r = r.Clone(r.Context()) // net/http still uses the original
			r.Header.Del(config.OwnRequestHeader)
			r.TLS = &tls.ConnectionState{}
		}
		next.ServeHTTP(w, r)
	})
}
