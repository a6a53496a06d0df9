package rpc

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

const (
	attemptTimeout = 10 * time.Second // of one address of Join and Renew
	servingTimeout = 3 * time.Second  // of Serving
	joinRoundEvery = time.Second
)

// Dialer is the network and the clock that Join and Renew use. The zero value is TCP and the system's clock.
type Dialer struct {
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Now      func() time.Time
	Software string // for display only
}

func (d Dialer) now() time.Time {
	if d.Now != nil {
		return d.Now()
	}
	return time.Now()
}

// call opens a connection to addr for one call.
func (d Dialer) call(ctx context.Context, addr string, c *caller, f func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	raw, err := d.dial(ctx, addr)
	if err != nil {
		return errs.Wrap(errs.Unavailable, "rpc.dial", addr, err)
	}
	c.now, c.software = d.now, d.Software
	conn, _, _, err := c.greet(ctx, raw)
	if err != nil {
		return err
	}
	defer conn.Close()
	var used atomic.Bool
	cc, err := grpc.NewClient("passthrough:///once", append(DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // greet did it
		grpc.WithAuthority("cairn"),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, errors.New("the connection broke")
			}
			return conn, nil
		}))...)
	if err != nil {
		return errs.Wrap(errs.Other, "rpc.dial", addr, err)
	}
	defer cc.Close()
	return f(ctx, cc)
}

// Serving returns one of the addresses at which a node of any cluster serves, or "" if there is none: no node responds,
// or only nodes that are waiting to join. It takes as long as the slowest address, but at most a few seconds. It works
// whether or not the other end uses TLS, and does not verify which node responds.
func (d Dialer) Serving(ctx context.Context, addrs []string) string {
	ctx, cancel := context.WithTimeout(ctx, servingTimeout)
	defer cancel()
	found := make(chan string, len(addrs))
	var wg sync.WaitGroup
	for _, addr := range addrs {
		wg.Go(func() {
			if d.serves(ctx, addr) {
				found <- addr
				cancel()
			}
		})
	}
	wg.Wait()
	select {
	case addr := <-found:
		return addr
	default:
		return ""
	}
}

// serves reports whether a greeting gets a response: a greeting, a rejection or a TLS alert.
func (d Dialer) serves(ctx context.Context, addr string) bool {
	raw, err := d.dial(ctx, addr)
	if err != nil {
		return false
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	err = writeGreeting(raw, &nodepb.Greeting{Version: Version, VersionMin: VersionMin, Joining: true, Software: d.Software, TimeMs: d.now().UnixMilli()})
	if err != nil {
		return false
	}
	_, err = readGreeting(raw)
	return err == nil || errors.Is(err, errSpeaksTLS)
}

func (d Dialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	if d.Dial != nil {
		return d.Dial(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// final reports whether a response is valid for every address, so that asking elsewhere is useless.
func final(err error) bool {
	if IsTransport(err) {
		return false
	}
	switch errs.KindOf(err) {
	case errs.AccessDenied, errs.InvalidArgument, errs.InvalidRequest, errs.Conflict, errs.PreconditionFailed, errs.NotImplemented:
		return true
	}
	return false
}

// round asks one address after another until one gives a final response.
func (d Dialer) round(ctx context.Context, op string, addrs []string, c func() *caller, f func(context.Context, grpc.ClientConnInterface) error) (err error, done bool) {
	var all []error
	refused := 0
	var kind errs.Kind
	for _, addr := range addrs {
		answered := false
		err := d.call(ctx, addr, c(), func(ctx context.Context, cc grpc.ClientConnInterface) error {
			err := f(ctx, cc)
			answered = err == nil || final(err)
			return err
		})
		if answered {
			return err, true
		}
		if cerr := ctx.Err(); cerr != nil {
			return errors.Join(append(all, cerr)...), true
		}
		if k := errs.KindOf(err); !IsTransport(err) && (k == errs.Foreign || k == errs.AccessDenied) {
			kind = k
			refused++
		}
		all = append(all, errs.Wrap(errs.KindOf(err), "", addr, err))
	}
	if len(all) == 0 {
		all = append(all, errors.New("no address is known of any other node"))
	}
	if refused < len(all) {
		kind = errs.Unavailable // another node may still respond
	}
	return errs.Wrap(kind, op, "", errors.Join(all...)), false
}

// JoinHeldOp marks the error with which a member lets a joining node wait. Its detail is a text for operators.
const JoinHeldOp = "join.held"

// JoinConfig is what a node provides when it joins.
type JoinConfig struct {
	Dialer
	Token     pki.Token
	Addresses []string // tried first, before the token's
	Node      *nodepb.NodeInfo
	DriveIDs  [][]byte // see nodepb.JoinRequest
	Plaintext bool
	// Progress is called once a round with the reason for the delay. held is true if that is the decision of a member,
	// which err then has without the errors of other addresses. nil: no callback.
	Progress func(err error, held bool)
}

// Joined is what a node receives when it joins. It must be stored durably before anything else.
type Joined struct {
	StoreID  string
	Identity *pki.Identity // nil in a cluster without TLS
	Nodes    []*nodepb.NodeInfo
	Root     *nodepb.RootKeys // of the cluster; nil without TLS
}

// Join asks the members that the token names to accept this node. While none of them can give a final response (no
// quorum, starting, unreachable), it asks again every second until ctx ends. A rejection ends it: AccessDenied,
// InvalidArgument, or Foreign if every address leads to other clusters. A success uses up the token, even if its
// response was lost. In this case, Join itself repeats the request unchanged.
func Join(ctx context.Context, cfg JoinConfig) (*Joined, error) {
	const op = "rpc.join"
	node := topology.NodeID(cfg.Node.GetNode())
	if err := pki.CheckNodeName(node); err != nil {
		return nil, err
	}
	if (cfg.Token.Pin == pki.Pin{}) != cfg.Plaintext {
		return nil, errs.New(errs.InvalidArgument, op, string(node), "the join token and this node do not agree on TLS: set --cluster-plaintext on all nodes or on none")
	}
	key, csr, err := pki.NewRequest(node)
	if err != nil {
		return nil, err
	}
	req := &nodepb.JoinRequest{Secret: cfg.Token.Secret[:], Node: cfg.Node, DriveIds: cfg.DriveIDs}
	if !cfg.Plaintext {
		req.Csr = csr
	}
	newCaller := func() *caller {
		c := &caller{self: node, storeID: cfg.Token.StoreID, class: Meta, joining: true}
		if !cfg.Plaintext {
			c.tls, c.verify = cfg.Token.ClientTLS(), cfg.Token.Verify
		}
		return c
	}
	var resp *nodepb.JoinResponse
	var held error // the first decision of a member in this round
	ask := func(ctx context.Context, cc grpc.ClientConnInterface) (err error) {
		req.TimeMs = cfg.now().UnixMilli()
		resp, err = nodepb.NewJoinClient(cc).Join(ctx, req)
		if e, ok := errors.AsType[*errs.Error](err); ok && held == nil && e.Op == JoinHeldOp {
			held = errors.New(e.Detail)
		}
		return err
	}
	addrs := append(append([]string(nil), cfg.Addresses...), cfg.Token.Addresses...)
	var last error // of a whole round
	for {
		held = nil
		err, done := cfg.round(ctx, op, addrs, newCaller, ask)
		if err == nil {
			break
		}
		// The other nodes can notice the deadline before ctx does. Their errors then hide the reason for the refusal.
		if deadline, ok := ctx.Deadline(); ctx.Err() != nil || (ok && !time.Now().Before(deadline)) {
			return nil, errors.Join(last, err, ctx.Err())
		}
		if done || errs.KindOf(err) != errs.Unavailable {
			return nil, err
		}
		if held != nil {
			err = errs.Wrap(errs.Unavailable, op, "", held)
		}
		if cfg.Progress != nil {
			cfg.Progress(cmp.Or(held, err), held != nil)
		}
		if !retry.Sleep(ctx, joinRoundEvery) {
			return nil, errors.Join(ctx.Err(), err)
		}
		last = err
	}
	out := &Joined{StoreID: resp.StoreId, Nodes: resp.Nodes}
	if resp.StoreId != cfg.Token.StoreID {
		return nil, otherStore("", resp.StoreId, cfg.Token.StoreID)
	}
	if cfg.Plaintext {
		return out, nil
	}
	out.Root = resp.Root
	is := pki.Issued{Certificate: resp.Certificate, CA: resp.Ca, Record: recordOf(resp.Authority)}
	if copy(is.Seal[:], resp.SealKey) != len(is.Seal) {
		return nil, errs.New(errs.Corrupt, op, string(node), "the response has no seal key: run the same version on all nodes")
	}
	if out.Identity, err = is.Identity(key); err != nil {
		return nil, err
	}
	if id := out.Identity; id.Pin() != cfg.Token.Pin || id.Node != node || id.StoreID != resp.StoreId {
		return nil, errs.Newf(errs.Foreign, op, string(node), "the certificate given is for %s of store %s", id.Node, id.StoreID)
	}
	return out, nil
}

// Renew asks members at the addresses for the next certificate of id. That of id may have expired, and so may theirs
// (design rule 23). It makes one round; the caller repeats it.
func (d Dialer) Renew(ctx context.Context, id *pki.Identity, addrs []string) (*pki.Identity, error) {
	const op = "rpc.renew"
	key, csr, err := id.Request()
	if err != nil {
		return nil, err
	}
	newCaller := func() *caller {
		return &caller{self: id.Node, storeID: id.StoreID, class: Meta, renewing: true, tls: id.ClientTLS(), verify: id.Verify}
	}
	var resp *nodepb.RenewResponse
	err, _ = d.round(ctx, op, addrs, newCaller, func(ctx context.Context, cc grpc.ClientConnInterface) (err error) {
		resp, err = nodepb.NewJoinClient(cc).Renew(ctx, &nodepb.RenewRequest{Csr: csr})
		return err
	})
	if err != nil {
		return nil, err
	}
	is := pki.Issued{Certificate: resp.Certificate}
	if len(resp.Ca) > 0 {
		is.Record = recordOf(resp.Authority)
		if is.CA = resp.Ca; copy(is.Seal[:], resp.SealKey) != len(is.Seal) {
			return nil, errs.New(errs.Corrupt, op, string(id.Node), "the response has no seal key")
		}
	}
	return id.Renewed(is, key)
}

// AuthorityRecord returns the part of an authority's record that a node receives with its certificate, or nil if it
// needs none.
func AuthorityRecord(r pki.Record) *nodepb.AuthorityRecord {
	if len(r.Before) == 0 {
		return nil
	}
	return &nodepb.AuthorityRecord{Sealed: r.Sealed, Before: r.Before, Handover: r.Handover, NextKey: r.NextKey, KeyBefore: r.KeyBefore}
}

func recordOf(r *nodepb.AuthorityRecord) pki.Record {
	if r == nil {
		return pki.Record{}
	}
	return pki.Record{Sealed: r.Sealed, Before: r.Before, Handover: r.Handover, NextKey: r.NextKey, KeyBefore: r.KeyBefore}
}
