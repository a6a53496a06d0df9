package rpc

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"cairn/cluster/net/pki"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
)

const (
	// The time can jump past the certificate's end, as when a cluster that was off for months trusts its clocks again.
	renewLookEvery  = 2 * time.Second
	renewRetryEvery = time.Minute // after a failure
	renewRetryDead  = 2 * time.Second
)

// Renewer renews a node's certificate before it expires, and replaces one that has expired.
type Renewer struct {
	Dialer
	Current func() *pki.Identity
	// Save durably stores the next identity and makes it current. After an error, the old one stays in use, and the
	// renewal is repeated.
	Save func(*pki.Identity) error
	// Sign signs a request for this node with the store's CA, if this process has it. If Sign is nil or returns an error,
	// the Renewer asks other nodes.
	Sign func(ctx context.Context, csr []byte) (pki.Issued, error)
	// Replaced signals that the store has another CA than that of the node's certificate, which is then renewed
	// immediately. nil: never.
	Replaced <-chan struct{}
	// Addresses returns the cluster addresses of other nodes.
	Addresses func() []string
	// LookEvery is the longest pause between two comparisons of the certificate with the clock. 0: two seconds.
	LookEvery time.Duration
	Logger    *slog.Logger // required
}

// Run renews the certificate as needed, until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	replaced := false // as long as there is no certificate from the new CA
	for {
		id, now := r.Current(), r.now()
		wait := min(id.RenewAt().Sub(now), cmp.Or(r.LookEvery, renewLookEvery))
		if wait <= 0 || replaced || id.Early(now) {
			next, err := r.renew(ctx, id, replaced)
			if err == nil {
				err = r.Save(next)
			}
			worker.Fail(ctx, err)
			switch {
			case err == nil:
				r.Logger.Info("renewed node certificate", "until", next.NotAfter().UTC().Format(time.RFC3339))
				wait = renewRetryDead // prevents a busy loop if clocks are wrong
				replaced = false
			case replaced:
				r.Logger.Warn("failed to get a certificate from the new cluster CA, will retry", "error", err)
				wait = renewRetryDead
			case now.After(id.NotAfter()):
				r.Logger.Error("node certificate expired and could not be renewed, other nodes reject this node until it is", "expired", id.NotAfter().UTC().Format(time.RFC3339), "error", err)
				wait = renewRetryDead
			default:
				r.Logger.Warn("failed to renew node certificate, will retry", "expires", id.NotAfter().UTC().Format(time.RFC3339), "error", err)
				wait = renewRetryEvery
			}
		}
		worker.Report(ctx, nil)
		news := r.Replaced
		if replaced {
			news = nil // the signal is already known, and every response repeats it: only time helps
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case <-t.C:
		case <-news:
			t.Stop()
			replaced = r.Current().Pin() == id.Pin() // otherwise, the signal is from before the last renewal
		}
	}
}

// renew gets the next certificate. With replaced, it must be from another CA than id's.
func (r *Renewer) renew(ctx context.Context, id *pki.Identity, replaced bool) (*pki.Identity, error) {
	if r.Sign != nil {
		key, csr, err := id.Request()
		if err != nil {
			return nil, err
		}
		is, serr := r.Sign(ctx, csr)
		if serr == nil {
			next, err := id.Renewed(is, key)
			if err != nil || !replaced || next.Pin() != id.Pin() {
				return next, err
			}
			serr = errs.New(errs.Unavailable, "rpc.renew", string(id.Node), "its copy of the metadata has the old authority")
		}
		r.Logger.Debug("node cannot sign its own certificate now, asking other nodes", "error", serr)
	}
	addrs := r.Addresses()
	if len(addrs) == 0 {
		return nil, errs.New(errs.Unavailable, "rpc.renew", string(id.Node), "no other node is known to ask")
	}
	next, err := r.Renew(ctx, id, addrs)
	if err == nil && replaced && next.Pin() == id.Pin() {
		err = errs.New(errs.Unavailable, "rpc.renew", string(id.Node), "the responding node does not know the new authority")
	}
	return next, err
}
