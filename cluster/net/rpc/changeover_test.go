package rpc

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// replacedCA is a store whose certificate authority is being replaced.
type replacedCA struct {
	old, new pki.Record
	nodes    map[string]map[topology.NodeID]*pki.Identity // by the state of their file
	recorded map[string]*topology.Authority
}

func replaceCA(t *testing.T) *replacedCA {
	t.Helper()
	ca, seal, now := newCA(t, storeID), pki.NewSealKey(), time.Now()
	next, err := ca.Succeed(seal, now)
	if err != nil {
		t.Fatal(err)
	}
	r := next.Record
	all := []topology.NodeID{"a", "b"}
	c := &replacedCA{
		new:   r,
		nodes: map[string]map[topology.NodeID]*pki.Identity{"old": {}, "new": {}},
		recorded: map[string]*topology.Authority{
			"older": nil, "changing": {Certificate: r.Certificate, Before: r.Before, Handover: r.Handover, Waiting: all},
			"only renews": {Certificate: r.Certificate, Before: r.Before, Handover: r.Handover, Waiting: all, OnlyRenews: true},
			"ended":       {Certificate: r.Certificate},
		},
	}
	if c.old.Sealed, err = ca.Seal(seal); err != nil {
		t.Fatal(err)
	}
	for _, name := range all {
		id, err := ca.NewNode(name, seal, now)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes["old"][name] = id
		key, csr, err := id.Request()
		if err != nil {
			t.Fatal(err)
		}
		is, err := id.SignOwn(r, csr, now, topology.Time{})
		if err != nil {
			t.Fatal(err)
		}
		if c.nodes["new"][name], err = id.Renewed(is, key); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// at returns a node with this file that knows this record.
func (c *replacedCA) at(t *testing.T, node topology.NodeID, file, record string) *pki.Identity {
	t.Helper()
	id, err := c.nodes[file][node].Knowing(c.recorded[record])
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// dials counts connections. After dialsMax of them it only blocks, so that a test with endless reconnects ends.
type dials struct {
	w *world
	n atomic.Int64
}

const dialsMax = 100

func (d *dials) dial(ctx context.Context, addr string) (net.Conn, error) {
	if d.n.Add(1) > dialsMax {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return d.w.dial(ctx, addr)
}

// TestConnectionsWhileTheAuthorityIsReplaced checks two nodes, each with any file and any record. They must either have
// one lasting connection, or be rejected and try again once per second. (In an earlier version, a server accepted a
// caller because of the handover but stopped trusting it a moment later, so that the caller connected again and again
// without a pause.)
func TestConnectionsWhileTheAuthorityIsReplaced(t *testing.T) {
	tier.CI(t)
	type state struct{ file, record string }
	states := []state{{"old", "older"}, {"old", "changing"}, {"old", "only renews"}, {"new", "older"}, {"new", "changing"}, {"new", "only renews"}, {"new", "ended"}}
	for _, from := range states {
		for _, to := range states {
			believed := func(old, new state) bool { return new.record == "older" || new.record == "changing" }
			want := from.file == to.file || from.file == "old" && believed(from, to) || from.file == "new" && believed(to, from)
			bubble.Test(t, func(t *testing.T) {
				c, w := replaceCA(t), newWorld(t)
				d := &dials{w: w}
				server, client := c.at(t, "b", to.file, to.record), c.at(t, "a", from.file, from.record)
				serve(t, w.listen("b"), ServerConfig{Self: "b", Identity: func() *pki.Identity { return server }}, answering())
				cl := connect(t, ClientConfig{Self: "a", Identity: func() *pki.Identity { return client }, Dial: d.dial, Addresses: addresses("b")})
				cc := mustConn(t, cl, "b", Meta)
				const seconds = 20
				for range seconds {
					time.Sleep(time.Second)
					if _, err := call(t.Context(), cc, &nodepb.Error{}); (err == nil) != want {
						t.Errorf("%v calls %v: %v", from, to, err)
						break
					}
				}
				if n := d.n.Load(); want && n != 1 || n > 2*seconds {
					t.Errorf("%v calls %v: %d connections in %d seconds", from, to, n, seconds)
				}
			})
		}
	}
}

// TestConnectionsFollowTheRecord checks that connections remain open while both nodes get new certificates, and end
// when the old authority is only accepted for renewals.
func TestConnectionsFollowTheRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, w := replaceCA(t), newWorld(t)
		d := &dials{w: w}
		var server, client atomic.Pointer[pki.Identity]
		server.Store(c.at(t, "b", "old", "older"))
		client.Store(c.at(t, "a", "new", "older"))
		serve(t, w.listen("b"), ServerConfig{Self: "b", Identity: server.Load}, answering())
		cl := connect(t, ClientConfig{Self: "a", Identity: client.Load, Dial: d.dial, Addresses: addresses("b")})
		ask := func(made int64, works bool) {
			t.Helper()
			time.Sleep(5 * time.Second)
			_, err := call(t.Context(), mustConn(t, cl, "b", Meta), &nodepb.Error{})
			if n := d.n.Load(); (err == nil) != works || works && n != made || n > dialsMax/2 {
				t.Errorf("%d connections, %v", n, err)
			}
		}
		ask(1, true)
		for _, record := range []string{"older", "changing", "only renews", "ended"} {
			server.Store(c.at(t, "b", "new", record))
			ask(1, true)
		}
		client.Store(c.at(t, "a", "old", "changing"))
		server.Store(c.at(t, "b", "new", "changing"))
		if err := cl.Refresh(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		ask(2, true)
		server.Store(c.at(t, "b", "new", "only renews"))
		_, _ = call(t.Context(), mustConn(t, cl, "b", Meta), &nodepb.Error{}) // the response on the old connection ends it
		ask(0, false)
		client.Store(c.at(t, "a", "new", "only renews"))
		ask(d.n.Load()+1, true)
	})
}

// issuer signs with the version of the authority that it knows.
type issuer struct {
	nodepb.UnimplementedJoinServer
	id    *pki.Identity
	r     atomic.Pointer[pki.Record]
	calls atomic.Int64
}

func (i *issuer) Renew(ctx context.Context, req *nodepb.RenewRequest) (*nodepb.RenewResponse, error) {
	i.calls.Add(1)
	who, err := Caller(ctx)
	if err != nil {
		return nil, err
	}
	is, err := i.id.SignOwn(*i.r.Load(), req.Csr, time.Now(), topology.Time{})
	if err != nil {
		return nil, err
	}
	if who != i.id.Node {
		return nil, errs.New(errs.InvalidArgument, "renew", string(who), "this issuer signs for its own name")
	}
	return &nodepb.RenewResponse{Certificate: is.Certificate, Ca: is.CA, SealKey: is.Seal[:], Authority: AuthorityRecord(is.Record)}, nil
}

// TestRenewerWaitsForTheNewAuthority checks a node that learns of a new authority from every node it asks for a
// certificate, while none of them can sign yet. It must ask every two seconds, and get everything for its file as soon
// as one can sign. (In an earlier version, each response made it ask again immediately.)
func TestRenewerWaitsForTheNewAuthority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, w := replaceCA(t), newWorld(t)
		server := c.at(t, "b", "new", "older")
		m := &issuer{id: c.at(t, "a", "old", "older")}
		m.r.Store(&c.old)
		s := NewServer(ServerConfig{Self: "b", StoreID: sameStore, Identity: func() *pki.Identity { return server }})
		nodepb.RegisterJoinServer(s, m)
		done := make(chan error, 1)
		lis := w.listen("b")
		go func() { done <- s.Serve(lis) }()
		defer shut(t, s, done)

		replaced := make(chan struct{}, 1)
		var current atomic.Pointer[pki.Identity]
		first := *c.at(t, "a", "old", "older")
		first.Succeeded = func() {
			select {
			case replaced <- struct{}{}:
			default:
			}
		}
		current.Store(&first)
		d := &dials{w: w}
		r := Renewer{
			Dialer: Dialer{Dial: d.dial}, Current: current.Load, Replaced: replaced, Logger: slog.New(slog.DiscardHandler), Addresses: func() []string { return []string{"b"} },
			Save: func(id *pki.Identity) error { current.Store(id); return nil },
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); r.Run(ctx) }()
		defer func() { cancel(); <-ended }()
		replaced <- struct{}{}
		time.Sleep(time.Minute)
		if n := m.calls.Load(); n < 25 || n > 35 {
			t.Errorf("asked %d times in a minute", n)
		}
		m.r.Store(&c.new)
		time.Sleep(3 * time.Second)
		id := current.Load()
		if own, ahead := id.Ahead(); !ahead || len(own.KeyBefore) == 0 {
			t.Errorf("the file would not have the new authority: %+v", own)
		}
		asked := m.calls.Load()
		time.Sleep(time.Hour)
		if n := m.calls.Load() - asked; n != 0 {
			t.Errorf("asked %d times more", n)
		}
	})
}
