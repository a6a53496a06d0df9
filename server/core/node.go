package core

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/net/netsim"
	"cairn/cluster/net/pinrpc"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/cluster/net/shardrpc"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/raft/raftrpc"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/s3api/auth/policy"
	"cairn/server/events/target/catalog"
	"cairn/server/keys/escrow"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// sealedName is the file in the data directory with the CA of the store that this node is creating, until that exists.
const sealedName = "ca.sealed"

// joinTimeout limits how long a start waits to be admitted to a cluster.
const joinTimeout = 10 * time.Minute

// stopTimeout limits how long a stopping node waits for the calls of other nodes.
const stopTimeout = 5 * time.Second

// Listen creates the listener of a node's cluster address.
type Listen func(ctx context.Context, addr string) (net.Listener, error)

// Dial opens a raw connection to another node.
type Dial func(ctx context.Context, addr string) (net.Conn, error)

// node contains what only a process in a cluster has: its identity among the nodes, and the connections to and from
// them.
type node struct {
	c        *Core
	self     topology.NodeID
	storeID  string
	identity atomic.Pointer[pki.Identity] // nil in plaintext
	saving   sync.Mutex                   // held while node.pem is written
	replaced chan struct{}                // poked when the node needs a certificate of another authority
	sealed   []byte                       // the sealed CA, if this start creates the store

	operatorKeys []seal.Key // the configured seal keys; only in plaintext

	reports overview.ReportDeltas

	sim    *netsim.Sim // nil unless configured
	dial   Dial
	client *rpc.Client
	server *rpc.Server
	raft   *raftrpc.Transport
	router *metarpc.Router
	shards *shardrpc.Client
	drives *shardrpc.Server
	pins   *pinrpc.Pins

	listener net.Listener
	stop     context.CancelFunc
	running  sync.WaitGroup // goroutines that end with stop, and Serve
}

// openNode determines which node of which store this is, and prepares the connections to the other nodes. If the
// process is no node yet, openNode joins a cluster or creates one. It adds what the controller needs to tune.
func openNode(ctx context.Context, c *Core, tune *Tuning) (_ *node, err error) {
	cfg := &tune.Controller
	n := &node{c: c, self: topology.NodeID(c.cfg.Node), dial: c.env.Dial, replaced: make(chan struct{}, 1)}
	advertise, err := c.cfg.Advertise()
	if err != nil {
		return nil, err
	}
	if c.cfg.ClusterPlaintext {
		if n.operatorKeys, err = c.operatorSealKeys(); err != nil {
			return nil, err
		}
	}
	cfg.Node = n.self
	cfg.Cluster = &controller.Cluster{
		Zone: c.startZone(), Advertise: []string{advertise}, Peers: c.cfg.Join, Version: c.env.Version, Init: c.cfg.ClusterInit,
		Conn:   func(id topology.NodeID) (grpc.ClientConnInterface, error) { return n.client.Conn(id, rpc.Meta) },
		Caller: rpc.Caller, Proposer: n, Replicas: n, Store: n.Store, ReadBounds: n.readBounds, SessionEnded: c.Pins.Abort,
		LeaderCooldown: tune.LeadersRest,
		RemovalWaits:   c.undeliveredAudit,
		ChooseLeader:   c.chooseLeader,
	}
	if c.env.FindCluster != nil {
		if cfg.Cluster.Init, err = n.creationInterrupted(); err != nil {
			return nil, err
		}
	}
	known, err := controller.InspectNode(*cfg)
	if err != nil {
		return nil, err
	}
	// Listen before joining: a port that is in use should not cost a token.
	if err := n.listen(ctx); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			n.close()
		}
	}()
	bg, stop := context.WithCancel(context.Background())
	n.stop = stop
	if err := n.simulate(bg, cfg); err != nil {
		return nil, err
	}
	switch {
	case known != nil:
		n.storeID = known.StoreID
		err = n.loadIdentity()
	case cfg.Cluster.Init:
		err = n.begin(ctx, tune)
	default:
		err = n.joinOrCreate(ctx, tune, advertise)
	}
	if err != nil {
		return nil, err
	}
	if err := n.connect(cfg); err != nil {
		return nil, err
	}
	return n, nil
}

func (n *node) listen(ctx context.Context) error {
	c := n.c
	listen := c.env.Listen
	if listen == nil {
		listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return (&net.ListenConfig{KeepAliveConfig: rpc.KeepAlive()}).Listen(ctx, "tcp", addr)
		}
	}
	l, err := listen(ctx, c.cfg.ClusterListen)
	if err != nil {
		return fmt.Errorf("the cluster address %s cannot be used: %w; choose another with --cluster-listen", c.cfg.ClusterListen, err)
	}
	n.listener = l
	return nil
}

// simulate puts the network simulator between this node and the others, if that is configured.
func (n *node) simulate(bg context.Context, cfg *controller.Config) error {
	file := n.c.cfg.SimulateNetwork
	if file == "" {
		return nil
	}
	n.sim = netsim.New(uint64(cfg.Now().UnixNano()))
	dial := n.dial
	if dial == nil {
		dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		}
	}
	locate := netsim.Locator(func() *topology.Topology {
		if n.c.Controller == nil {
			return &topology.Topology{}
		}
		return n.c.Controller.Topology()
	})
	n.dial = Dial(n.sim.Dialer(netsim.Place{Node: n.self, Zone: cfg.Cluster.Zone}, locate, netsim.DialFunc(dial)))
	n.running.Go(func() {
		n.sim.Watch(bg, file, time.Second, func(r netsim.Rules, err error) {
			if err != nil {
				n.c.env.Logger.Warn("cannot read rules of network simulator, keeping the last ones", "err", err)
				return
			}
			n.c.env.Logger.Warn("simulating the network between nodes", "rules", len(r.Rules))
		})
	})
	return nil
}

func (n *node) path(name string) string { return filepath.Join(n.c.cfg.DataDir, name) }

// loadIdentity reads the certificate that this node got when it joined.
func (n *node) loadIdentity() error {
	if n.c.cfg.ClusterPlaintext {
		return nil
	}
	b, err := n.c.keysInUse.ReadIdentity(n.c.env.FS, n.c.cfg.DataDir)
	if err != nil {
		return errs.Newf(errs.InvalidArgument, "start", n.path(escrow.IdentityFile),
			"this node's certificate can't be read (%v): restore the file with 'cairn restore keys' (docs/failures/lost-system-disk.md), "+
				"or, if the cluster runs without TLS, set --cluster-plaintext", err)
	}
	id, err := pki.Decode(b)
	if err != nil {
		return errs.Newf(errs.InvalidArgument, "start", n.path(escrow.IdentityFile), "this node's certificate is damaged (%v). Move the "+
			"file away, and restore it with 'cairn restore keys' (docs/failures/lost-system-disk.md)", err)
	}
	if id.StoreID != n.storeID || id.Node != n.self {
		return errs.Newf(errs.InvalidArgument, "start", n.path(escrow.IdentityFile), "the certificate belongs to node %s of store %s; this is node %s of store %s: restore the right file", id.Node, id.StoreID, n.self, n.storeID)
	}
	n.setIdentity(id)
	return nil
}

// saveIdentity makes a certificate durable, and then makes this node use it.
func (n *node) saveIdentity(id *pki.Identity) error {
	n.saving.Lock()
	defer n.saving.Unlock()
	return n.writeIdentity(id)
}

// writeIdentity is saveIdentity for callers that hold n.saving.
func (n *node) writeIdentity(id *pki.Identity) error {
	b, err := id.Encode()
	if err != nil {
		return err
	}
	if err := n.c.keysInUse.WriteIdentity(n.c.env.FS, n.c.cfg.DataDir, b); err != nil {
		return err
	}
	n.setIdentity(id)
	return nil
}

// begin creates a cluster, from the single-node store in the data directory or with a new store.
func (n *node) begin(ctx context.Context, tune *Tuning) error {
	sole, err := controller.SingleNodeStoreID(n.c.env.FS, n.c.cfg.DataDir)
	if err != nil {
		return err
	}
	if sole == "" {
		if err := n.found(ctx); err != nil {
			return err
		}
		return n.makeAuthority()
	}
	if addr := n.dialer().Serving(ctx, n.c.cfg.Join); addr != "" {
		return errs.Newf(errs.Conflict, "start", n.c.cfg.DataDir,
			"a node of a cluster responds at %s. The single-node store in this directory can create its own cluster if you leave %s out of --join. It cannot join another one: to join, choose an empty data directory and empty drives for node %s", addr, addr, n.self)
	}
	caller, err := n.awaitCaller(ctx, sole)
	if err != nil {
		return err
	}
	if caller != "" {
		return errs.Newf(errs.Conflict, "start", n.c.cfg.DataDir,
			"this store is already a cluster, whose node %s is running, and this machine was put back to an earlier time. Restore its latest state. Otherwise, run 'cairn status' on %s, keep these drives, and join with empty ones", caller, caller)
	}
	n.storeID = sole
	if err := n.makeAuthority(); err != nil {
		return err
	}
	return n.adopt(ctx, tune)
}

// awaitCaller is rpc.AwaitCaller for the cluster address, on which it then listens again.
func (n *node) awaitCaller(ctx context.Context, storeID string) (topology.NodeID, error) {
	caller, err := rpc.AwaitCaller(ctx, n.listener, storeID, n.c.cfg.ClusterPlaintext, n.now())
	if err != nil {
		return "", err
	}
	return caller, n.listen(ctx)
}

// checkNotCalled returns an error if a cluster calls this empty node, which then was one of its members. It does not
// wait for that if the peers have responded, or if only this machine can call, as in 'cairn dev'.
func (n *node) checkNotCalled(ctx context.Context) error {
	advertise, _ := n.c.cfg.Advertise() // openNode has checked it
	if addr, _ := netip.ParseAddrPort(advertise); addr.Addr().IsLoopback() || n.c.env.FindCluster != nil {
		return nil
	}
	caller, err := n.awaitCaller(ctx, "")
	if err != nil || caller == "" {
		return err
	}
	return errs.Newf(errs.Conflict, "start", n.c.cfg.DataDir,
		"node %s of a cluster calls %s, so this node creates no second cluster. Remove --cluster-init. %s. "+
			"If you want a new cluster, first stop all nodes of the old one", caller, advertise, rejoinAdvice)
}

// adopt makes the single-node store the first node of the cluster. It opens the store without a connection to any other
// node, and closes it. Then the store continues as a node.
func (n *node) adopt(ctx context.Context, tune *Tuning) error {
	host, err := multiraft.New(tune.Raft)
	if err != nil {
		return err
	}
	cfg := tune.Controller
	cl := *cfg.Cluster
	cl.SealedCA = n.sealed
	cfg.Groups, cfg.Drive, cfg.Cluster = host, n.c.openDrives(tune), &cl
	return controller.Adopt(ctx, cfg, n.reseal)
}

// reseal seals the secrets of event targets for the cluster, except those that already are. It does not change secrets
// that cannot be read: sending to the target reports the error, as before.
func (n *node) reseal(targets []*metapb.SysTarget) (changed []*metapb.SysTarget, err error) {
	next := n.eventKeys()[0]
	for _, t := range targets {
		if len(t.Secrets) == 0 {
			continue
		}
		if _, err := catalog.Unseal(next, t); err == nil {
			continue
		}
		var secrets map[string]string
		old, err := n.c.localSealKey(escrow.EventsKey(), false)
		if err == nil {
			secrets, err = catalog.Unseal(old, t)
		}
		if err != nil && !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt) {
			return nil, err
		}
		if err != nil {
			n.c.env.Logger.Warn("cannot read secrets of event target: set it up again with --replace", "target", t.Name, "err", err)
			continue
		}
		for _, s := range t.Secrets {
			s.Sealed = catalog.Seal(next, t.Name, s.Name, secrets[s.Name])
		}
		changed = append(changed, t)
	}
	return changed, nil
}

// found determines which new store to create. An interrupted creation continues with the ID that was generated first.
// If nodes of a cluster respond, found rejects a new store: then this node belonged to that cluster, and has lost its
// data directory.
func (n *node) found(ctx context.Context) error {
	fs := n.c.env.FS
	if err := vfsx.MakeDir(fs, n.c.cfg.DataDir); err != nil {
		return err
	}
	pending, err := controller.PendingStore(fs, n.c.cfg.DataDir)
	if err != nil {
		return err
	}
	if n.storeID = pending; pending == "" {
		if addr := n.dialer().Serving(ctx, n.c.cfg.Join); addr != "" {
			return errs.Newf(errs.Conflict, "start", n.c.cfg.DataDir,
				"a node of a cluster responds at %s, so node %s does not create a new one. "+
					"If it belonged to that cluster and lost its data directory, start it with a join token and without --cluster-init. "+
					"If it has nothing to do with that cluster, leave %s out of --join",
				addr, n.self, addr)
		}
		if err := n.checkNotCalled(ctx); err != nil {
			return err
		}
		if names := n.c.cfg.Join; len(names) > 0 {
			n.c.env.Logger.Warn("no node responds at the addresses of --join, creating a new, empty cluster: if this node should join another one, stop it before anything is stored, and start again with an empty data directory and the correct addresses",
				"join", strings.Join(names, ","))
		}
	}
	return nil
}

// makeAuthority creates the cluster CA and this node's certificate, or continues with the CA of an interrupted start.
// If the store has no ID yet, makeAuthority takes it from that CA or generates one.
func (n *node) makeAuthority() error {
	now, plaintext := n.c.env.Now(), n.c.cfg.ClusterPlaintext
	if !plaintext {
		if resumed, err := n.resumeAuthority(); resumed || err != nil {
			return err
		}
	}
	if n.storeID == "" {
		var raw [16]byte
		if _, err := io.ReadFull(n.c.env.Rand, raw[:]); err != nil {
			return err
		}
		n.storeID = hex.EncodeToString(raw[:])
	}
	if plaintext {
		return nil
	}
	ca, err := pki.NewCA(n.storeID, now)
	if err != nil {
		return err
	}
	seal := pki.NewSealKey()
	if n.sealed, err = ca.Seal(seal); err != nil {
		return err
	}
	if err := vfsx.ReplacePrivateFile(n.c.env.FS, n.path(sealedName), n.sealed); err != nil {
		return err
	}
	id, err := ca.NewNode(n.self, seal, now)
	if err != nil {
		return err
	}
	return n.saveIdentity(id)
}

// resumeAuthority continues with the CA of an interrupted start, even under another node name: secrets may be sealed
// with its key already. It returns false without an error only if there is no certificate, or if that is of a store
// that was never completed.
func (n *node) resumeAuthority() (resumed bool, err error) {
	fs, path := n.c.env.FS, n.path(escrow.IdentityFile)
	b, err := n.c.keysInUse.ReadIdentity(fs, n.c.cfg.DataDir)
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	var id *pki.Identity
	var sealed []byte
	if err == nil {
		id, err = pki.Decode(b)
	}
	if err == nil {
		sealed, err = escrow.ReadKeyFile(fs, n.path(sealedName))
	}
	if err != nil {
		return false, errs.Newf(errs.InvalidArgument, "start", path, "a new cluster would overwrite this file, which may contain the "+
			"key of another one (%v). If the node belongs to a cluster, mount its drives and run 'cairn restore keys' "+
			"(docs/failures/lost-system-disk.md). Otherwise, move the file away", err)
	}
	ca, err := pki.Unseal(sealed, id.Seal)
	if err != nil || n.storeID != "" && id.StoreID != n.storeID {
		return false, nil
	}
	n.storeID, n.sealed = id.StoreID, sealed
	if id.Node == n.self {
		n.setIdentity(id)
		return true, nil
	}
	if id, err = ca.NewNode(n.self, id.Seal, n.c.env.Now()); err != nil {
		return false, err
	}
	return true, n.saveIdentity(id)
}

// made is called when the controller has started. If this node was creating a store, that exists now and contains the
// CA. So made removes its file, which an interrupted start may have left, too.
func (n *node) made() {
	fs, path := n.c.env.FS, n.path(sealedName)
	err := fs.Remove(path)
	if err == nil {
		err = vfsx.SyncDir(fs, n.c.cfg.DataDir)
	}
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		n.c.env.Logger.Warn("failed to remove file that is no longer needed", "path", path, "err", err)
	}
}

// creationInterrupted reports whether an earlier start has begun to create a new cluster in the data directory.
func (n *node) creationInterrupted() (bool, error) {
	pending, err := controller.PendingStore(n.c.env.FS, n.c.cfg.DataDir)
	if err != nil || pending == "" {
		return false, err
	}
	sole, err := controller.SingleNodeStoreID(n.c.env.FS, n.c.cfg.DataDir)
	return sole == "", err
}

// joinOrCreate joins a cluster with the configured token, or acts on the responses of the peers.
func (n *node) joinOrCreate(ctx context.Context, tune *Tuning, advertise string) (err error) {
	cfg := &tune.Controller
	var token string
	if find := n.c.env.FindCluster; find != nil {
		token, cfg.Cluster.Init, err = find(ctx, nil)
	} else {
		token, err = n.c.cfg.Token()
	}
	if err != nil {
		return err
	}
	if cfg.Cluster.Init {
		return n.begin(ctx, tune)
	}
	return n.join(ctx, cfg, advertise, token, nil)
}

// rejoinAdvice is for a node with an empty data directory, which cannot know whether it is new.
const rejoinAdvice = "If this node was a member and has lost its data directory, " +
	"a new join token lets it take its former place"

// join asks a cluster to admit this node with the token in text. kept is nil if it has no drives yet.
func (n *node) join(ctx context.Context, cfg *controller.Config, advertise, text string, kept *controller.KeptDrivesError) error {
	if text == "" {
		return errs.Newf(errs.InvalidArgument, "start", cfg.DataDir,
			"node %s belongs to no cluster yet: let it join one with the token that 'cairn cluster token' prints on a member "+
				"(--join-token), or create a new one (docs/start/cluster.md). %s", n.self, rejoinAdvice)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		return err
	}
	var drives [][]byte
	if kept != nil {
		if kept.StoreID != token.StoreID {
			return errs.Newf(errs.InvalidArgument, "start", cfg.DataDir, "the drives belong to store %s, but the join token is from store %s. "+
				"Use a token of their cluster, or configure empty drives", kept.StoreID, token.StoreID)
		}
		for _, id := range kept.Drives {
			drives = append(drives, id[:])
		}
	}
	if err := vfsx.MakeDir(n.c.env.FS, cfg.DataDir); err != nil {
		return err
	}
	log := n.c.env.Logger
	log.Info("joining", "store", token.StoreID)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	// A successor waits for minutes, while the others call its predecessor. Their connections must not pile up.
	n.listener.Close()
	var reported string
	progress := func(err error, held bool) {
		if err.Error() == reported {
			return
		}
		if reported = err.Error(); held {
			log.Warn(reported)
		} else {
			log.Warn("not admitted yet, will retry", "err", err)
		}
		n.c.reportWait(reported)
	}
	defer n.c.reportWait("")
	joined, err := rpc.Join(ctx, rpc.JoinConfig{
		Dialer: n.dialer(), Token: token, Addresses: n.c.cfg.Join, Plaintext: n.c.cfg.ClusterPlaintext,
		Node:     &nodepb.NodeInfo{Node: string(n.self), Zone: string(n.c.zone), Addresses: []string{advertise}, Software: n.c.env.Version},
		Progress: progress, DriveIDs: drives,
	})
	if errs.Is(err, errs.AccessDenied) {
		return fmt.Errorf("%w. Use a new join token, which 'cairn cluster token' prints on a member. %s", err, rejoinAdvice)
	}
	if err != nil {
		return err
	}
	n.storeID = joined.StoreID
	identity := controller.NodeIdentity{StoreID: n.storeID, Node: n.self, Peers: map[topology.NodeID][]string{}}
	for _, o := range joined.Nodes {
		if o.Node != string(n.self) {
			identity.Peers[topology.NodeID(o.Node)] = o.Addresses
		} else {
			cfg.Cluster.Zone = topology.Zone(o.Zone)
		}
	}
	identity.Zone = cfg.Cluster.Zone
	if err := n.saveMembership(joined, identity, kept != nil); err != nil {
		return err
	}
	return n.listen(ctx)
}

// saveMembership writes what a node has received when it joined. node.json comes last, so that a node which crashes
// before it can join again. But the key in node.pem opens the copies on kept drives, and a start after such a crash
// would restore the predecessor's node.json from them. Then node.pem comes last, and can be restored itself.
func (n *node) saveMembership(joined *rpc.Joined, identity controller.NodeIdentity, keptDrives bool) error {
	writeNode := func() error { return controller.WriteNode(n.c.env.FS, n.c.cfg.DataDir, identity) }
	if err := n.takeRoot(joined.Root); err != nil {
		return err
	}
	if keptDrives {
		if err := writeNode(); err != nil {
			return err
		}
	}
	if joined.Identity != nil {
		if err := n.saveIdentity(joined.Identity); err != nil {
			return err
		}
	}
	if keptDrives {
		return nil
	}
	return writeNode()
}

// reportWait passes a reason to Env.Waiting.
func (c *Core) reportWait(why string) {
	if c.env.Waiting != nil {
		c.env.Waiting(why)
	}
}

func (n *node) dialer() rpc.Dialer {
	return rpc.Dialer{Dial: n.dial, Now: n.now, Software: n.c.env.Version}
}

// now returns the time for checking certificates. A clock that the store does not trust disconnects no node.
func (n *node) now() time.Time {
	if n.c.Groups == nil {
		return n.c.env.Now() // the node is joining or starting
	}
	return n.c.Groups.Now()
}

// connect creates everything that connects to other nodes, but does not serve their requests yet. The controller does
// not exist yet: functions that use it are called only when it does.
func (n *node) connect(cfg *controller.Config) (err error) {
	c := n.c
	var identity func() *pki.Identity
	if !c.cfg.ClusterPlaintext {
		identity = n.identity.Load
	}
	store := func() string { return n.storeID }
	format := func() topology.Format { return c.Controller.Topology().Format }
	n.client = rpc.NewClient(rpc.ClientConfig{
		Self: n.self, StoreID: store, Format: format, Identity: identity, Dial: n.dial, Software: c.env.Version, Logger: c.env.Logger, Now: n.now, WideGCM: c.WideGCM,
		Addresses:       func(id topology.NodeID) []string { return c.Controller.Addresses(id) },
		OnGreetingError: func(err error) { c.Controller.NoteRefusal(err) },
		Gate:            n.gate,
	})
	cfg.Cluster.Network = n.client
	n.server = rpc.NewServer(rpc.ServerConfig{
		Self: n.self, StoreID: store, Format: format, Identity: identity, Software: c.env.Version, Logger: c.env.Logger, Now: n.now, WideGCM: c.WideGCM,
		Admit: func(id topology.NodeID) error { return c.Controller.Member(id) },
		Gate:  n.gate,
		Alone: func() bool { return len(c.Controller.Topology().Nodes) == 1 },
		Era:   func() topology.Era { return topology.EraOf(c.Controller.Topology().Version) },
	})
	resolve := func(g topology.GroupID, r topology.ReplicaID) (topology.NodeID, bool) {
		return c.Controller.Resolve(g, r)
	}
	n.raft, err = raftrpc.New(raftrpc.Config{
		Self: n.self, Conn: n.client.Conn, Resolve: resolve, Caller: rpc.Caller, Logger: c.env.Logger, Now: c.env.Now,
		Clock:     func(id topology.NodeID, off time.Duration) { c.Groups.NoteClock(id, off) },
		Space:     func(id topology.ReplicaID) multiraft.Space { return c.Groups.SpaceOf(id) },
		NoteSpace: func(id topology.ReplicaID, low multiraft.Space) { c.Groups.NoteSpace(id, low) },
	})
	if err != nil {
		return err
	}
	n.shards = shardrpc.NewClient(shardrpc.Config{
		Conn: n.client.ConnOf(rpc.Bulk), Reachable: n.client.Reachable, Lane: n.client.Lane,
		RoundTrip: n.client.RoundTrip, Resting: c.restsElsewhere,
	})
	n.pins = pinrpc.New(pinrpc.Config{Self: n.self, Registry: c.Pins, Nodes: n.readers, Conn: n.client.ConnOf(rpc.Meta)})
	cfg.Cluster.StoreID, cfg.Cluster.SealedCA = n.storeID, n.sealed
	return nil
}

// gate is the rpc.Gate of all connections.
func (n *node) gate(id topology.NodeID) error { return n.c.Controller.CheckGeneration(id) }

// heard implements multiraft.Config.Heard.
func (n *node) heard(g topology.GroupID, from topology.ReplicaID, within time.Duration) bool {
	id, ok := n.c.Controller.Resolve(g, from)
	return ok && (n.server.Heard(id, within) || n.client.Heard(id, within))
}

// Propose commits a command, no matter which node leads the group.
func (n *node) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	return n.router.Propose(ctx, g, data)
}

// CreateReplica creates an empty replica on a drive of another node.
func (n *node) CreateReplica(ctx context.Context, at topology.NodeID, g topology.GroupID, r topology.Replica) error {
	return n.router.CreateReplica(ctx, at, g, r)
}

// LeaderStatus returns a group as the node that leads it sees it.
func (n *node) LeaderStatus(ctx context.Context, g topology.GroupID) (multiraft.GroupStatus, error) {
	return n.router.LeaderStatus(ctx, g)
}

// readBounds implements controller.Cluster.ReadBounds.
func (n *node) readBounds(ctx context.Context, g topology.GroupID) (topology.Bounds, error) {
	var info rangestate.Info
	err := n.c.Meta.ReadGroup(ctx, g, func(r rangestate.Reader) (err error) {
		info, err = r.Info()
		return err
	})
	return info.Bounds, err
}

// setGroups creates the router. It needs the Raft groups, which need the results of connect.
func (n *node) setGroups(host metarpc.Host) {
	n.router = metarpc.NewRouter(metarpc.Config{
		Self: n.self, Host: host, Conn: n.client.ConnOf(rpc.Meta), Lane: n.client.Lane, Gate: n.gate,
		Topology: func() *topology.Topology { return n.c.Controller.Topology() },
		Resolve: func(g topology.GroupID, r topology.ReplicaID) (topology.NodeID, bool) {
			return n.c.Controller.Resolve(g, r)
		},
	})
}

// serve starts to serve the requests of other nodes.
func (n *node) serve() {
	c := n.c
	n.drives = shardrpc.NewServer(shardrpc.ServerConfig{
		Drives: c.Controller.Store, Draining: n.server.Draining(), BytesMax: c.Memory.Peers, Arena: c.arena,
		ReservedBytes: c.Memory.Peers / 4,
	})
	n.raft.Register(n.server, c.Groups.Transport())
	meta := metarpc.Register(n.server, metarpc.ServerConfig{
		Self: n.self, Host: c.metered(), Topology: c.Controller.Topology, Caller: rpc.Caller, Resolve: c.Controller.Resolve, Memory: c.Controller.Memory,
		Served: c.meter.Read, Forwarded: c.meter.Forwarded,
	})
	n.server.HandleLanes(meta.Lanes(n.server.Draining()))
	nodepb.RegisterLoadServer(n.server, c.balancer.Server())
	nodepb.RegisterRateLimitsServer(n.server, &c.rateLedger)
	shardrpc.Register(n.server, n.drives)
	n.server.HandleLanes(n.drives.Lanes())
	pinrpc.Register(n.server, c.Pins)
	controller.Register(n.server, c.Controller)
	nodepb.RegisterStatusServer(n.server, lookServer{c: c, reports: &n.reports})
	var identity func() *pki.Identity
	if !c.cfg.ClusterPlaintext {
		identity = n.identity.Load
	}
	controller.RegisterJoin(n.server, c.Controller, identity, c.rootKeys, c.tokenIDs)
	n.running.Go(func() {
		if err := n.server.Serve(n.listener); err != nil {
			c.env.Logger.Error("no longer serving the cluster address", "err", err)
		}
	})
	bg, stop := context.WithCancel(context.Background())
	was := n.stop
	n.stop = func() { stop(); was() }
	n.running.Go(func() {
		if c.AwaitConversion(bg) {
			n.takeOverIdentities(bg)
		}
	})
	if identity != nil {
		renew := rpc.Renewer{
			Dialer: n.dialer(), Current: identity, Save: n.saveIdentity, Logger: c.env.Logger,
			Sign: n.signOwn, Replaced: n.replaced, Addresses: n.addresses,
		}
		n.running.Go(func() { renew.Run(c.Runner.Service(bg, "node certificate")) })
		n.running.Go(func() { n.changeover(c.Runner.Service(bg, "certificate authority")) })
	}
}

// signOwn signs this node's next certificate with the cluster CA, if this node has a copy of it.
func (n *node) signOwn(_ context.Context, csr []byte) (pki.Issued, error) {
	return n.identity.Load().SignOwn(n.authorityHere(), csr, n.now(), n.c.Groups.Time())
}

// addresses returns the addresses of all other nodes, and the configured ones.
func (n *node) addresses() []string { return mergeAddresses(n.addressesOf()...) }

// addressesOf returns the addresses of each other node, best first, and the configured ones.
func (n *node) addressesOf() (of [][]string) {
	for _, o := range n.c.Controller.Topology().SortedNodes() {
		if o.ID != n.self {
			of = append(of, n.c.Controller.Addresses(o.ID))
		}
	}
	return append(of, n.c.cfg.Join)
}

// mergeAddresses returns each address once, and the best address of every node before the second one of any. A caller
// that uses only some of them, as a token does, learns about many nodes.
func mergeAddresses(of ...[]string) (all []string) {
	most := 0
	for _, addrs := range of {
		most = max(most, len(addrs))
	}
	seen := map[string]bool{}
	for i := range most {
		for _, addrs := range of {
			if i < len(addrs) && !seen[addrs[i]] {
				seen[addrs[i]] = true
				all = append(all, addrs[i])
			}
		}
	}
	return all
}

// readers returns the nodes that may be reading now.
func (n *node) readers(ctx context.Context) ([]topology.NodeID, error) {
	return n.c.Controller.Readers(ctx)
}

// Store returns a drive of this or another node, or nil if there is no connection to it.
func (n *node) Store(id storage.DriveID) storage.ShardStore {
	ctl := n.c.Controller
	if ctl.Local(id) {
		return ctl.Store(id)
	}
	d, ok := ctl.Topology().Drives[id]
	if !ok || d.State == topology.DriveRemoved {
		return nil
	}
	return n.shards.Store(d.Node, id)
}

// distance returns how far away a drive is, as chunkio needs it.
func (n *node) distance(id storage.DriveID) int {
	d := n.c.Controller.Topology().Drives[id]
	switch {
	case d.Node == n.self:
		return 0
	case d.Zone == n.c.Controller.Zone():
		return 1
	}
	return 2
}

// NewToken creates a token with which one node can join the cluster within valid. InvalidRequest: this process is not a
// node of a cluster.
// The token ends with the credentials of by, who creates it; nil is root.
func (c *Core) NewToken(ctx context.Context, valid time.Duration, by *policy.Identity) (string, error) {
	if c.node == nil {
		return "", errs.New(errs.InvalidRequest, "token", "", "this server is not a node of a cluster: one begins with --node and --cluster-init")
	}
	return c.node.newToken(ctx, valid, by)
}

// newToken creates a token with which one node can join.
func (n *node) newToken(ctx context.Context, valid time.Duration, by *policy.Identity) (string, error) {
	token, err := n.tokenOf(mergeAddresses(append([][]string{n.c.Controller.Addresses(n.self)}, n.addressesOf()...)...))
	if err != nil {
		return "", err
	}
	if err := n.c.recordToken(ctx, token, valid, by); err != nil {
		return "", err
	}
	return token.String(), nil
}

// tokenOf generates a usable token, which is not recorded yet.
func (n *node) tokenOf(addrs []string) (pki.Token, error) {
	var pin pki.Pin
	if id := n.identity.Load(); id != nil {
		if id.Replaced() {
			return pki.Token{}, errs.New(errs.Unavailable, "token", "", "the cluster's certificate authority is being replaced, and this node has no certificate of the new one yet: try again in a moment")
		}
		pin = id.Pin()
	}
	token := pki.NewToken(n.storeID, pin, addrs)
	return token, token.Check()
}

// drain ends calls that would keep the server from stopping, before the planes are closed.
func (n *node) drain() {
	if n.drives != nil {
		n.drives.Close()
	}
}

// close ends all traffic. The controller is already closed, so that it could transfer leadership to other nodes.
func (n *node) close() {
	if n.raft != nil {
		n.raft.Close()
	}
	if n.shards != nil {
		n.shards.Close()
	}
	if n.router != nil {
		n.router.Close()
	}
	if n.server != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		n.server.Stop(ctx)
		cancel()
	}
	if n.client != nil {
		n.client.Close()
	}
	n.listener.Close()
	if n.stop != nil {
		n.stop()
	}
	n.running.Wait()
	if n.sim != nil {
		n.sim.Close()
	}
}
