package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// The versions of all RPCs together are the formats (topology.Format) that a release can write. A release accepts all of
// them until a store's newest format is finalized. From then on, it accepts only releases that know that format.
const (
	Version    = uint32(topology.FormatNewest)
	VersionMin = uint32(topology.FormatOldest)
)

const (
	greetingMagic    = "CRN\x01"
	greetingBytesMax = 8 << 10
	greetingHead     = len(greetingMagic) + 4
)

// Class is the kind of data that a connection carries, so that bulk data does not delay votes.
type Class uint8

// Classes.
const (
	Raft Class = iota // heartbeats and votes
	Meta
	Bulk
	classes = iota // number of classes for calls

	Payloads Class = classes     // see Lane
	Log      Class = classes + 1 // Raft's appends
)

// announced returns the class that a greeting names. Servers need not tell Log from Raft, and older ones reject it.
func (c Class) announced() Class {
	if c == Log {
		return Raft
	}
	return c
}

func (c Class) String() string {
	switch c {
	case Raft:
		return "raft"
	case Log:
		return "log"
	case Meta:
		return "meta"
	case Bulk:
		return "bulk"
	case Payloads:
		return "payloads"
	}
	return fmt.Sprintf("class %d", uint8(c))
}

// Peer is the node at the other end of a connection, as far as it was verified.
type Peer struct {
	Node     topology.NodeID
	Class    Class
	Version  uint32 // of RPCs, the newest that both ends support
	Software string // for display only
	// ClockOffset is how far its clock was ahead when the connection was opened, accurate to about a round trip.
	ClockOffset time.Duration
	// Joining callers have presented no certificate: they may only call Join.
	Joining bool
	// Expired callers have a certificate that has expired, or is from an authority that was replaced: they may only call
	// Renew.
	Expired bool

	shown pki.Peer // the content of its certificate; zero in plaintext
}

func writeGreeting(w io.Writer, g *nodepb.Greeting) error {
	b := make([]byte, greetingHead, greetingHead+g.SizeVT())
	copy(b, greetingMagic)
	body, err := g.MarshalVT()
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(b[len(greetingMagic):], uint32(len(body)))
	_, err = w.Write(append(b, body...))
	return err
}

var (
	errNotGreeting = errors.New("the other end does not speak cairn's protocol")
	errSpeaksTLS   = errors.New("the other end speaks TLS")
)

// readGreeting reads exactly one greeting and nothing after it.
func readGreeting(r io.Reader) (*nodepb.Greeting, error) {
	var head [greetingHead]byte
	// The first bytes identify the protocol, even if no more arrive.
	if _, err := io.ReadFull(r, head[:len(greetingMagic)]); err != nil {
		return nil, err
	}
	if head[0] == 0x16 || head[0] == 0x15 { // a handshake or an alert
		return nil, errSpeaksTLS
	}
	if string(head[:len(greetingMagic)]) != greetingMagic {
		return nil, errNotGreeting
	}
	if _, err := io.ReadFull(r, head[len(greetingMagic):]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[len(greetingMagic):])
	if n > greetingBytesMax {
		return nil, errNotGreeting
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, err
	}
	g := new(nodepb.Greeting)
	if err := g.UnmarshalVT(body); err != nil {
		return nil, errNotGreeting
	}
	return g, nil
}

// versionMin returns the oldest version to accept in a store whose format is format(). format may be nil, or return 0
// if the format is not known.
func versionMin(format func() topology.Format) uint32 {
	if format == nil {
		return VersionMin
	}
	return max(VersionMin, uint32(format()))
}

// agree returns the newest version that both ends support. least is the oldest one that this node accepts now. Foreign:
// there is none.
func agree(g *nodepb.Greeting, least uint32) (uint32, error) {
	v := min(Version, g.Version)
	switch {
	case v < VersionMin:
		return 0, errs.Newf(errs.Foreign, "rpc.greet", g.Node,
			"%s (version %s) supports formats up to %d, so it cannot work with this release: upgrade all nodes together",
			orUnnamed(g.Node), orUnnamed(g.Software), g.Version)
	case v < least:
		return 0, errs.Newf(errs.Foreign, "rpc.greet", g.Node,
			"%s (version %s) supports formats up to %d, and the store's format %d is final: run the same version there as on the other nodes",
			orUnnamed(g.Node), orUnnamed(g.Software), g.Version, least)
	case v < g.VersionMin:
		return 0, errs.Newf(errs.Foreign, "rpc.greet", g.Node,
			"the store's format is %d for %s (release %s), and this node knows formats up to %d: run that release here",
			g.VersionMin, orUnnamed(g.Node), orUnnamed(g.Software), Version)
	}
	return v, nil
}

func orUnnamed(s string) string {
	if s == "" {
		return "(unnamed)"
	}
	return s
}

// caller is what the calling side needs to open a connection.
type caller struct {
	self     topology.NodeID
	storeID  string
	software string
	class    Class
	least    uint32          // version; 0 is VersionMin
	want     topology.NodeID // empty: any node of the store
	joining  bool
	renewing bool
	tls      *tls.Config // nil: plaintext
	verify   func([]*x509.Certificate, time.Time) (pki.Peer, error)
	now      func() time.Time
}

// greet turns raw into a connection with a verified peer: TLS, the other end's certificate, greetings. It ends with
// ctx. After an error, raw is closed. The duration is one round trip plus the time that the other end needed for its
// response.
func (c *caller) greet(ctx context.Context, raw net.Conn) (net.Conn, Peer, time.Duration, error) {
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn, p, rtt, err := c.exchange(ctx, raw)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		if cerr := ctx.Err(); cerr != nil && errs.KindOf(err) == errs.Other {
			err = errs.Wrap(errs.Timeout, "rpc.greet", raw.RemoteAddr().String(), cerr)
		}
		return nil, Peer{}, 0, err
	}
	return conn, p, rtt, nil
}

func (c *caller) exchange(ctx context.Context, raw net.Conn) (net.Conn, Peer, time.Duration, error) {
	conn := raw
	var shown pki.Peer
	if c.tls != nil {
		tc := tls.Client(raw, c.tls)
		if err := tc.HandshakeContext(ctx); err != nil {
			if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
				return nil, Peer{}, 0, errs.New(errs.Foreign, "rpc.greet", string(c.want), "this node wants TLS, the node called speaks plaintext: set --cluster-plaintext on all nodes or on none")
			}
			return nil, Peer{}, 0, errs.Wrap(errs.Unavailable, "rpc.greet", string(c.want), err)
		}
		vp, err := c.verify(tc.ConnectionState().PeerCertificates, c.now())
		if err != nil {
			return nil, Peer{}, 0, c.greetStranger(tc, err)
		}
		if vp.Expired && !c.renewing {
			return nil, Peer{}, 0, errs.New(errs.AccessDenied, "rpc.greet", string(vp.Node), "the certificate of the node called has expired; it is renewed as soon as that node runs with a right clock")
		}
		if vp.Replaced && !c.renewing {
			return nil, Peer{}, 0, errs.New(errs.AccessDenied, "rpc.greet", string(vp.Node), "the certificate of the node called is from an authority that was replaced; it is renewed automatically")
		}
		conn, shown = tc, vp
	}
	start := time.Now()
	err := writeGreeting(conn, &nodepb.Greeting{
		Version: Version, VersionMin: max(VersionMin, c.least), StoreId: c.storeID, Node: string(c.self), WantNode: string(c.want), Class: uint32(c.class.announced()),
		Software: c.software, Joining: c.joining, Renewing: c.renewing, TimeMs: c.now().UnixMilli(),
	})
	if err != nil {
		return nil, Peer{}, 0, errs.Wrap(errs.Unavailable, "rpc.greet", string(c.want), err)
	}
	g, err := readGreeting(conn)
	if errors.Is(err, errSpeaksTLS) {
		return nil, Peer{}, 0, errs.New(errs.Foreign, "rpc.greet", string(c.want), "the node called wants TLS, this node speaks plaintext: set --cluster-plaintext on all nodes or on none")
	}
	if err != nil {
		return nil, Peer{}, 0, errs.Wrap(errs.Unavailable, "rpc.greet", string(c.want), err)
	}
	if r := g.Refusal; r != nil {
		refusal := &Refusal{
			Node: c.want, Era: topology.Era(g.Era), Removed: g.Removed, TooOld: g.Node == string(c.want) && g.Version < VersionMin,
			Err: errs.New(errs.Kind(r.Kind), r.Op, r.Subject, r.Detail),
		}
		return nil, Peer{}, 0, markedBy(g, refusal)
	}
	v, err := agree(g, max(VersionMin, c.least))
	if err != nil {
		return nil, Peer{}, 0, err
	}
	if c.storeID != "" && g.StoreId != c.storeID {
		return nil, Peer{}, 0, otherStore(topology.NodeID(g.Node), g.StoreId, c.storeID)
	}
	if shown.Node != "" && string(shown.Node) != g.Node || c.want != "" && g.Node != string(c.want) {
		return nil, Peer{}, 0, otherNode(topology.NodeID(g.Node), c.want)
	}
	return conn, Peer{
		Node: topology.NodeID(g.Node), Class: c.class, Version: v, Software: g.Software, Expired: shown.Expired || shown.Replaced, shown: shown,
		ClockOffset: time.UnixMilli(g.TimeMs).Sub(c.now()),
	}, time.Since(start), nil
}

func otherStore(node topology.NodeID, theirs, ours string) error {
	return errs.Newf(errs.Foreign, "rpc.greet", string(node), "belongs to store %s, not to %s: an address leads to another cluster, or a node's files came from one", orUnnamed(theirs), orUnnamed(ours))
}

// strangersStore is otherStore without the ID of this node's store.
func strangersStore(node topology.NodeID, theirs string) error {
	return errs.Newf(errs.Foreign, "rpc.greet", string(node), "belongs to another store than %s: an address leads to another cluster, or a node's files came from one", orUnnamed(theirs))
}

func otherNode(is, wanted topology.NodeID) error {
	return errs.Newf(errs.Unavailable, "rpc.greet", string(wanted), "its address now belongs to node %s", orUnnamed(string(is)))
}
