package server

import (
	"context"
	"log/slog"
	"net"

	"cairn/server/netutil/conns"
)

// websites serves buckets as websites to browsers. nil: this is disabled.
type websites struct {
	listener net.Listener
	conns    *conns.Listener
}

func (s *Server) listenWebsites(ctx context.Context) (*websites, error) {
	if s.cfg.WebsiteListen == "" {
		return nil, nil
	}
	l, err := s.listen(ctx, "website", "--website-listen", s.cfg.WebsiteListen)
	if err != nil {
		return nil, err
	}
	return &websites{listener: l}, nil
}

func (w *websites) limit(max int, sockets *conns.Memory, logger *slog.Logger) {
	w.conns = conns.Limit(w.listener, max, "website", logger).Within(sockets)
}

func (w *websites) close() {
	if w != nil {
		w.listener.Close()
	}
}

func (w *websites) dense() bool { return w != nil && w.conns.Dense() }

// logged returns the websites' part of the log message at the start.
func (w *websites) logged() []any {
	if w == nil {
		return nil
	}
	return []any{"websites", w.listener.Addr().String()}
}
