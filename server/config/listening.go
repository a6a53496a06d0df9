package config

import (
	"context"
	"net"
)

type listeningKey struct{}

// OnListening returns a context for a server, which calls fn once it has its S3 and admin addresses. Until then, they
// may belong to another process. fn must not block.
func OnListening(ctx context.Context, fn func(s3, admin net.Addr)) context.Context {
	return context.WithValue(ctx, listeningKey{}, fn)
}

// ReportListening calls the function of OnListening, if ctx has one.
func ReportListening(ctx context.Context, s3, admin net.Addr) {
	if fn, ok := ctx.Value(listeningKey{}).(func(s3, admin net.Addr)); ok {
		fn(s3, admin)
	}
}
