package server

import (
	"net"
	"testing"
)

func TestConsoleOffersAnEndpointThatItsBrowserCanReach(t *testing.T) {
	for _, c := range []struct{ listen, host, want string }{
		{"::", "nas.example.com:9003", "http://nas.example.com:9000"},
		{"0.0.0.0", "nas", "http://nas:9000"},
		{"::", "[2001:db8::1]:9003", "http://[2001:db8::1]:9000"},
		{"192.0.2.1", "nas:9003", "http://192.0.2.1:9000"},
	} {
		var s Server
		s.setState(&net.TCPAddr{IP: net.ParseIP(c.listen), Port: 9000}, nil, serving)
		if got := s.urlAt(c.host); got != c.want {
			t.Errorf("S3 on %s, and the console at %s: got %s, want %s", c.listen, c.host, got, c.want)
		}
	}
}
