package site

import (
	"context"
	"errors"
	"net/http"

	"google.golang.org/protobuf/proto"

	"cairn/proto/sitepb"
	"cairn/storage/topology"
)

// ErrTooOld means that a site has an older format than topology.FormatOldest.
var ErrTooOld = errors.New(
	"the site is older than cairn 0.7.0, or its upgrade is not final: upgrade it, and run 'cairn cluster finalize' there")

// controlsAccess reports whether a call tells who may read and write at which site. Such calls pass even to an older site.
// Otherwise, one of the two stores would miss a failover or a revocation.
func controlsAccess(call string) bool {
	switch call {
	case sitepb.CallRole, sitepb.CallHomes, sitepb.CallItems, sitepb.CallApply, sitepb.CallKeys:
		return true
	}
	return false
}

// checkFormat returns ErrTooOld for an older site. Calls do not name the release, so it asks the site until that has
// reported a supported format.
func (l *Link) checkFormat(ctx context.Context) error {
	if l.supported.Load() {
		return nil
	}
	header, body, err := l.WithPatience(0).Do(ctx, &Request{Method: http.MethodGet, Query: helloQuery}, helloBytesMax)
	if err != nil {
		return err
	}
	var hello sitepb.Hello
	if header.Get("Content-Type") != sitepb.ContentType || proto.Unmarshal(body, &hello) != nil {
		return ErrNoReplication
	}
	if hello.Format < uint32(topology.FormatOldest) {
		return ErrTooOld
	}
	l.supported.Store(true)
	return nil
}
