package controller

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

const nodeName = "node.json"

// Replicas makes replicas on the drives of other nodes.
type Replicas interface {
	// CreateReplica makes an empty replica on a drive of node; one that exists under its id stays as it is.
	CreateReplica(ctx context.Context, node topology.NodeID, g topology.GroupID, r topology.Replica) error
	// LeaderStatus returns a group as the node that leads it sees it.
	LeaderStatus(ctx context.Context, g topology.GroupID) (multiraft.GroupStatus, error)
}

// Proposer commits commands in groups that may be led on other nodes. Errors are those of multiraft.Host.Propose.
type Proposer interface {
	Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error)
}

// Cluster makes a controller one of several. Zone, Conn, Caller, Proposer and Replicas are required.
type Cluster struct {
	Zone      topology.Zone // of a new node; afterwards, the system group's record counts (Controller.Zone)
	Advertise []string      // host:port where the other nodes reach this one, best first
	Peers     []string      // addresses to try in addition to the known ones, of any nodes
	Version   string        // of the software, for people

	Init     bool   // make a new store if nothing is here
	StoreID  string // of the store that Init creates: 32 hex digits; "" generates one
	SealedCA []byte // the certificate authority of the store that Init makes; opaque

	// Conn is the way to a node's Member service. It never blocks.
	Conn func(topology.NodeID) (grpc.ClientConnInterface, error)
	// Caller is the authenticated node that a call came from.
	Caller   func(context.Context) (topology.NodeID, error)
	Proposer Proposer
	Replicas Replicas
	Network  Network // nil: this node reports nothing about its links
	// Store is a drive of any node, nil if there is no way to it. Optional: without it no placement group is known to hold
	// nothing.
	Store func(storage.DriveID) storage.ShardStore
	// ReadBounds reads the bounds of a range from its leader, wherever that is. It is needed after a recovery.
	ReadBounds func(context.Context, topology.GroupID) (topology.Bounds, error)
	// SessionEnded is called when this node's session is over, before other nodes rely on that (see Readers): reads in
	// progress must end (design rule 17). It must be fast, and may be nil.
	SessionEnded func()
	// RemovalWaits returns what a node without data must still do before it is removed, or "". It may be nil.
	RemovalWaits func(context.Context, topology.NodeID) string
	// ChooseLeader returns the node that should lead a group whose leader is here and fit to stay. nil: always home.
	ChooseLeader func(g topology.GroupID, term uint64, home topology.NodeID) topology.NodeID

	SessionEvery   time.Duration // between renewals of this node's session; 0 is 1 s
	SessionTimeout time.Duration // a node silent for so long is recorded as down, and a gateway's configuration lease is over; 0 is 3 s
	// LeaderGrace is how long nodes have to show up at a new leader of the system group. 0 is 2 s.
	LeaderGrace time.Duration
	// ConfigLease is how long a gateway acts on its copy of the configuration after
	// it asked for the lease; below SessionTimeout by what clocks may drift in it. 0 is 5/6 of that.
	ConfigLease    time.Duration
	GrowAfter      time.Duration // drives that join are waited for so long before placement groups are made with them; 0 is 3 s
	LeaderCooldown time.Duration // a leader stays at least so long before it is moved to spread the load; 0 is 20 s
}

func (c *Config) completeCluster() error {
	cl := *c.Cluster
	c.Cluster = &cl
	bad := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "start", "", format, args...)
	}
	switch {
	case c.Node == "":
		return bad("a node of a cluster needs a name")
	case cl.Zone == "":
		return bad("node %s needs a zone", c.Node)
	case c.Groups != nil && (cl.Conn == nil || cl.Caller == nil || cl.Proposer == nil || cl.Replicas == nil):
		return bad("node %s has no connection to the other nodes", c.Node)
	}
	c.Slots = slices.Clone(c.Slots)
	for i := range c.Slots {
		c.Slots[i].Zone = cl.Zone
	}
	setDefault(&cl.SessionEvery, time.Second)
	setDefault(&cl.SessionTimeout, 3*time.Second)
	setDefault(&cl.LeaderGrace, 2*time.Second)
	setDefault(&cl.ConfigLease, cl.SessionTimeout*5/6)
	setDefault(&cl.GrowAfter, 3*time.Second)
	setDefault(&cl.LeaderCooldown, 20*time.Second)
	if cl.ConfigLease >= cl.SessionTimeout {
		return bad("the configuration lease (%s) must be shorter than the session's timeout (%s)", cl.ConfigLease, cl.SessionTimeout)
	}
	return nil
}

// NodeIdentity is node.json: which node of which store a data directory belongs to.
type NodeIdentity struct {
	Format  int                          `json:"format"` // 1
	StoreID string                       `json:"store_id"`
	Node    topology.NodeID              `json:"node"`
	Zone    topology.Zone                `json:"zone"`
	Peers   map[topology.NodeID][]string `json:"peers,omitempty"` // addresses of the other nodes, as known last
	// JoinedMS tells this machine from a later one with the same name. It is learned with the first session.
	JoinedMS int64 `json:"joined_ms,omitempty"`
}

func readNode(fsys vfsx.FS, dir string) (*NodeIdentity, error) {
	id := &NodeIdentity{}
	ok, err := readJSON(fsys, filepath.Join(dir, nodeName), id)
	if err != nil || !ok {
		return nil, errs.Wrap(errs.KindOf(err), "start", filepath.Join(dir, nodeName), err)
	}
	if id.Format != 1 || id.StoreID == "" || id.Node == "" || id.Zone == "" {
		return nil, errs.Newf(errs.Corrupt, "start", filepath.Join(dir, nodeName), "it does not name a node; restore it from a backup of the data directory, or write store_id, node and zone again")
	}
	return id, nil
}

// WriteNode records in a data directory that it belongs to a node which has joined a store.
func WriteNode(fsys vfsx.FS, dir string, id NodeIdentity) error {
	id.Format = 1
	if err := vfsx.MakeDir(fsys, dir); err != nil {
		return errs.Wrap(errs.AccessDenied, "start", dir, err)
	}
	return errs.Wrap(errs.DriveFailed, "start", filepath.Join(dir, nodeName), writeJSON(fsys, filepath.Join(dir, nodeName), &id))
}

// PendingStore returns the ID of the store whose creation in the data directory was interrupted, or "". A start with
// Cluster.Init continues that one, regardless of Cluster.StoreID.
func PendingStore(fsys vfsx.FS, dir string) (string, error) {
	in, err := readIntent(fsys, dir)
	if err != nil || in == nil {
		return "", errs.Wrap(errs.KindOf(err), "start", filepath.Join(dir, intentName), err)
	}
	return in.StoreID, nil
}

// InspectNode checks whether the data directory belongs to the node that cfg describes. nil means that it belongs to no
// node yet. The node must then join a store or, with Init, create one, from the existing single-node store if there is
// one (SingleNodeStoreID, Adopt). Every obstacle to that, or to a start, is an error with advice. InspectNode writes
// nothing and takes no lock.
func InspectNode(cfg Config) (*NodeIdentity, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	return inspectNode(&cfg)
}

func inspectNode(cfg *Config) (*NodeIdentity, error) {
	refuse := func(format string, args ...any) (*NodeIdentity, error) {
		return nil, errs.Newf(errs.InvalidArgument, "start", cfg.DataDir, format, args...)
	}
	id, err := readNode(cfg.FS, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if cfg.Cluster == nil {
		if id != nil {
			return refuse("the directory belongs to node %s (zone %s) of the cluster %s: start it with --node %s --zone %s", id.Node, id.Zone, id.StoreID, id.Node, id.Zone)
		}
		return nil, nil
	}
	if id != nil {
		if id.Node != cfg.Node {
			return refuse("the directory belongs to node %q, not to %q: start it with --node %s, or choose another data directory", id.Node, cfg.Node, id.Node)
		}
		return id, nil
	}
	if sole, err := readSingleNodeRegistry(cfg.FS, cfg.DataDir); err != nil {
		return nil, err
	} else if sole != nil {
		return nil, checkAdoptable(cfg, sole)
	}
	in, err := readIntent(cfg.FS, cfg.DataDir)
	if err != nil {
		return nil, errs.Wrap(errs.KindOf(err), "start", cfg.DataDir, err)
	}
	if in != nil {
		if in.Node != cfg.Node || !cfg.Cluster.Init {
			return refuse("the creation of store %s by node %q was interrupted here: continue it (--cluster-init --node %s), or remove %s and empty the drives", in.StoreID, in.Node, in.Node, intentName)
		}
		return nil, nil
	}
	if why := unmountedByFstab(cfg.FS, cfg.DataDir); why != "" { // it would found a cluster, or succeed its own node
		return refuse("the data directory is empty, and %s: mount the disk", why)
	}
	return nil, checkNoDrives(cfg)
}

// KeptDrivesError says that the data directory belongs to no node, but the drives belong to the configured one. Its
// system was probably reinstalled.
type KeptDrivesError struct {
	StoreID string
	Drives  []storage.DriveID
	cause   error
}

func (e *KeptDrivesError) Error() string { return e.cause.Error() }
func (e *KeptDrivesError) Unwrap() error { return e.cause }

// checkNoDrives checks the slots of a data directory that belongs to no node.
func checkNoDrives(cfg *Config) error {
	const restore = "restore it from the drives with 'cairn restore keys', or from an export with " +
		"'cairn keys import keys.json --passphrase @passphrase.txt' (docs/failures/lost-system-disk.md)"
	refuse := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "start", cfg.DataDir, format, args...)
	}
	var kept KeptDrivesError
	for _, s := range cfg.Slots {
		switch st, ident, err := drive.Inspect(cfg.FS, s.Path); {
		case err == nil && st == drive.Missing && s.Named:
			return refuse("drive %s: %s", s.Path, missingDirText(s.Path))
		case err != nil || st != drive.Formatted:
		case ident.Node != string(cfg.Node) || (kept.StoreID != "" && ident.StoreID != kept.StoreID):
			return refuse("drive %s belongs to store %s (node %s), but the data directory has no %s: %s. "+
				"Empty the drive only if you no longer need its data", s.Path, ident.StoreID, ident.Node, nodeName, restore)
		default:
			kept.StoreID, kept.Drives = ident.StoreID, append(kept.Drives, ident.DriveID)
		}
	}
	if len(kept.Drives) == 0 {
		return nil
	}
	kept.cause = refuse("the drives belong to node %s of store %s, but the data directory has no %s. To keep their data, start with "+
		"a new join token from 'cairn cluster token' on another node, and without --cluster-init. If the cluster is down, %s",
		cfg.Node, kept.StoreID, nodeName, restore)
	return &kept
}

// otherNodeText says what to do with a drive of another node; "" if it belongs here.
func otherNodeText(cfg *Config, path string, ident drive.Identity) string {
	if cfg.Cluster == nil || ident.Node == string(cfg.Node) {
		return ""
	}
	return fmt.Sprintf("holds a drive of node %s (slot %s): put it back there. If it is no longer needed, %s sets its files aside and fills a new drive here", ident.Node, ident.Path, replaceCommand(cfg, path))
}
