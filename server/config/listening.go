package config

import (
	"context"
	"net"
)

type listeningKey struct{}

// Listening describes a server that has begun to serve.
type Listening struct {
	S3, Admin net.Addr
	// SetApplyProblem sets what the status says about the file of --apply; "": nothing.
	SetApplyProblem func(text string)
	// OwnToken, in OwnRequestHeader, marks an S3 request of --apply. It is valid until the server stops.
	OwnToken string
}

// OwnRequestHeader is the header for Listening.OwnToken.
const OwnRequestHeader = "X-Cairn-Own-Request"

// OnListening returns a context for a server, which calls fn once it has its S3 and admin addresses. Until then, they
// may belong to another process. fn must not block.
func OnListening(ctx context.Context, fn func(Listening)) context.Context {
	return context.WithValue(ctx, listeningKey{}, fn)
}

// ReportListening calls the function of OnListening, if ctx has one.
func ReportListening(ctx context.Context, l Listening) {
	if fn, ok := ctx.Value(listeningKey{}).(func(Listening)); ok {
		fn(l)
	}
}
