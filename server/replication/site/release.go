package site

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"cairn/proto/sitepb"
	"cairn/storage/topology"
)

// ErrTooOld means that a site has an older format than topology.FormatOldest.
var ErrTooOld = errors.New(
	"the site is older than cairn 0.6.0, or its upgrade is not final: upgrade it, and run 'cairn cluster finalize' there")

// DecidesWriter reports whether a call tells which site accepts writes. Such calls also pass between a store and an older
// site. Otherwise, a former primary that returns upgraded would miss the failover, and both sites would accept writes.
func DecidesWriter(call string) bool { return call == sitepb.CallRole || call == sitepb.CallHomes }

// siteFormat is the format that a site has last reported, or 0. All copies of a Link share it.
type siteFormat struct{ atomic.Uint32 }

func (f *siteFormat) isTooOld() bool {
	format := f.Load()
	return format != 0 && format < uint32(topology.FormatOldest)
}

// checkFormat returns ErrTooOld for an older site. Calls do not name the release, so it asks the site until that has
// reported a supported format.
func (l *Link) checkFormat(ctx context.Context) error {
	if l.format.Load() >= uint32(topology.FormatOldest) {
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
	l.format.Store(hello.Format)
	if hello.Format < uint32(topology.FormatOldest) {
		return ErrTooOld
	}
	return nil
}

// IsTooOld reports whether a store has told this node that it has an older format, and still says so. It makes no
// request for any other store, because a sender need not be registered or reachable.
func (r *Registry) IsTooOld(ctx context.Context, store string) bool {
	var old *Link
	r.mu.Lock()
	for _, l := range r.links {
		if l.Site.Store == store && l.format.isTooOld() {
			old = l
		}
	}
	r.mu.Unlock()
	if old == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	return errors.Is(old.checkFormat(ctx), ErrTooOld)
}
