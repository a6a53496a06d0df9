package controller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// If a store has lost all of its metadata, it is recreated from a backup, on drives that still have their extents:
//
//  1. New stores are filled in a directory of their own on each drive that gets a voter (restoreDir). Until they are
//     complete, nothing else has changed. A failed attempt leaves only that directory, which the next one clears.
//  2. restore.json in the data directory says that they replace the old ones, which are set aside whatever they seem
//     to contain. A server that finds this file does not start: the restore must be repeated.
//
// The groups are created with new replicas and the rows of the backup. IDs that were issued after the backup are not
// issued again, even after several restores: a restore begins an era after all that the drives remember (topology.Era,
// drives_era.go). Data that no row names stays on the drives (Topology.KeepMS).
//
// In a cluster, one node does this while the others run and confirm that they have no majority of any group
// (RestoreOptions.Others). It begins with the only replicas, and the leaders of the groups create more on the other
// nodes, as for every group. Old replicas there are removed, as after a recovery (replicas.go).

const (
	restoreName     = "restore.json"
	restoreDir      = "restored.tmp"
	restoreHeadroom = 64 << 20 // bytes that a drive needs besides the rows
)

// RestoreSource is a backup: server/recovery/backup.
type RestoreSource interface {
	Store() string                                                               // its id
	Groups() int                                                                 // the last is the system group
	Bytes() int64                                                                // of all rows
	Rows(ctx context.Context, group int, fn func(key, value []byte) error) error // valid only within fn; may be called again
}

// RestoreOptions of Restore.
type RestoreOptions struct {
	Raft     multiraft.Config // as of a start
	Replace  bool             // set existing metadata aside
	Progress func(bytes int64)
	// Others asks the other nodes of a cluster. t is the topology of the backup, plus the nodes that joined later, without
	// a zone. An error explains why the metadata must not be restored. It is not called for a single-node store.
	Others func(ctx context.Context, t *topology.Topology) (PeerState, error)
}

// PeerState describes the old metadata on the other nodes of a cluster.
type PeerState struct {
	Gone   map[topology.GroupID][]topology.ReplicaID // replicas that must never act again
	Memory topology.Memory
	Heard  generation.ID                           // the latest that they know
	Copies map[topology.NodeID]generation.Ancestor // of the nodes that respond
	Lost   []topology.NodeID                       // that do not respond, and that the operator has named
	Joined []topology.Node                         // those of t without a zone, with it
	// Authority returns the certificate authority of the cluster, for a backup from before the store became one; nil if
	// the nodes speak without TLS.
	Authority func() (*metapb.SysCA, error)
}

// RestoreResult is the result of Restore.
type RestoreResult struct {
	Drives  []string // that were found
	Missing []string // configured, and not a drive of the store
	Copies  []string // drives that have a copy of the metadata now
	Aside   string   // the directory on each drive where old metadata was put; empty if there was none
	Ranges  int
	Buckets int
}

// restoreMarker is restore.json.
type restoreMarker struct {
	Format int    `json:"format"`
	Aside  string `json:"aside"`          // the entry for the previous metadata of the drives
	Era    uint64 `json:"era,omitempty"`  // topology.Era that begins
	Done   bool   `json:"done,omitempty"` // the file stays, because other drives may be mounted by the next start or restore

	Generation generation.ID `json:"generation,omitzero"` // that begins
}

// checkRestored refuses a start on metadata that is only half in place.
func checkRestored(cfg *Config) error {
	var r restoreMarker
	there, err := readJSON(cfg.FS, filepath.Join(cfg.DataDir, restoreName), &r)
	if err != nil || !there || r.Done {
		return err
	}
	return errs.New(errs.InvalidArgument, "start", cfg.DataDir, "the restore of the metadata was interrupted: "+
		"run the same 'cairn restore metadata' again")
}

// Restore recreates the metadata of a store from a backup, in the directories of this process. The server must not be
// running. Errors, after which nothing has changed: InvalidArgument and Conflict (rejected, with advice), Busy (another
// process uses the directories), DriveFull.
func Restore(ctx context.Context, cfg Config, from RestoreSource, o RestoreOptions) (out RestoreResult, err error) {
	if err := cfg.complete(); err != nil {
		return out, err
	}
	r := &restore{cfg: &cfg, from: from, o: &o, out: &out}
	if err := r.findDrives(); err != nil {
		return out, err
	}
	defer func() {
		for _, l := range r.locks {
			l.Close()
		}
	}()
	if err := r.lock(); err != nil {
		return out, err
	}
	if err := r.plan(ctx); err != nil {
		return out, err
	}
	drives, err := readEpochHistory(&cfg, r.found)
	if err != nil {
		return out, errs.Newf(errs.DriveFailed, "restore", "", "no drive can be opened, so their state is unknown: repair them; nothing has changed (%v)", err)
	}
	r.memory = r.memory.Join(drives).Join(r.others.Memory)
	if err := r.planGeneration(); err != nil {
		return out, err
	}
	if err := r.build(ctx); err != nil {
		r.clear()
		if vfsx.IsNoSpace(err) || strings.Contains(err.Error(), "no space left") {
			err = errs.Newf(errs.DriveFull, "restore", "", "a drive is full: free some space, or put the drive's directory on a larger disk; nothing has changed (%v)", err)
		}
		return out, err
	}
	return out, r.swap()
}

type restore struct {
	cfg       *Config
	from      RestoreSource
	o         *RestoreOptions
	out       *RestoreResult
	found     []SlotState
	locks     []io.Closer
	before    *restoreMarker // a swap that was cut off
	system    sysstate.Described
	ranges    []rangestate.Described
	voters    []storage.DriveID
	groups    []topology.Group // the system group first, then the ranges in order
	others    PeerState
	later     []topology.Node // that are not in the backup
	removed   sysstate.Removed
	authority *metapb.SysCA   // that the backup lacks
	single    bool            // it is of a single-node store, which is a cluster now
	memory    topology.Memory // of the drives here, and of other nodes
	era       topology.Era    // that begins
	begins    generation.Generation
}

// findDrives finds the drives, and rejects any that do not belong to the backup's store.
func (r *restore) findDrives() error {
	if err := r.checkNode(); err != nil {
		return err
	}
	var bad []string
	where := map[storage.DriveID]string{}
	for _, s := range r.cfg.Slots {
		f := inspectSlot(r.cfg, s, nil)
		switch id := f.Identity; {
		case f.Err != nil:
			bad = append(bad, fmt.Sprintf("drive %s: cannot be read: %v", s.Path, f.Err))
		case f.State != drive.Formatted:
			r.out.Missing = append(r.out.Missing, s.Path)
		case id.StoreID != r.from.Store():
			bad = append(bad, fmt.Sprintf("drive %s belongs to store %s, the backup is of store %s: name the drives of that one, or take the right backup", s.Path, id.StoreID, r.from.Store()))
		case where[id.DriveID] != "":
			bad = append(bad, fmt.Sprintf("drives %s and %s are copies of one drive (%s): name one of them", where[id.DriveID], s.Path, id.DriveID.Short()))
		case otherNodeText(r.cfg, s.Path, id) != "":
			bad = append(bad, fmt.Sprintf("drive %s %s", s.Path, otherNodeText(r.cfg, s.Path, id)))
		case movedToOtherZone(r.cfg, s, id.Path, topology.Zone(id.Zone), nil):
			bad = append(bad, fmt.Sprintf("drive %s is configured in zone %q, but it was created for zone %q: configure it as the server was", s.Path, s.Zone, id.Zone))
		default:
			where[id.DriveID] = s.Path
			r.found = append(r.found, f)
			r.out.Drives = append(r.out.Drives, s.Path)
		}
	}
	if len(bad) == 0 && len(r.found) == 0 {
		bad = append(bad, fmt.Sprintf("there is no drive of store %s (%s): specify the server's data directory and drives", r.from.Store(), strings.Join(r.out.Missing, ", ")))
	}
	if len(bad) > 0 {
		return errs.New(errs.InvalidArgument, "restore", "", strings.Join(bad, "\n"))
	}
	return nil
}

// checkNode rejects a data directory that belongs to a different node, or a different kind of store, than is
// configured.
func (r *restore) checkNode() error {
	refuse := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "restore", r.cfg.DataDir, format, args...)
	}
	id, err := readNode(r.cfg.FS, r.cfg.DataDir)
	switch {
	case err != nil:
		return err
	case r.cfg.Cluster == nil && id != nil:
		return refuse("the directory belongs to node %s of a cluster: give this command the flags or the configuration file that the node is started with (--node %s --zone %s ...)", id.Node, id.Node, id.Zone)
	case r.cfg.Cluster == nil:
		return nil
	}
	if id, err = inspectNode(r.cfg); err != nil {
		return err
	}
	if id == nil {
		return refuse("the directory does not belong to node %s of a cluster yet: choose a node that was a member when the backup was made; a single-node store is restored without --node and --zone", r.cfg.Node)
	}
	if id.StoreID != r.from.Store() {
		return refuse("node %s belongs to store %s, the backup is of store %s: take the right backup", id.Node, id.StoreID, r.from.Store())
	}
	return nil
}

// lock locks all directories, as a server does, and checks whether they contain metadata.
func (r *restore) lock() error {
	dirs := []string{r.cfg.DataDir}
	for _, f := range r.found {
		dirs = append(dirs, f.Path)
	}
	if err := vfsx.MakeDir(r.cfg.FS, r.cfg.DataDir); err != nil {
		return errs.Wrap(errs.AccessDenied, "restore", r.cfg.DataDir, err)
	}
	for _, dir := range dirs {
		l, err := lockDir(r.cfg.FS, dir)
		if err != nil {
			return err
		}
		r.locks = append(r.locks, l)
	}
	var before restoreMarker
	there, err := readJSON(r.cfg.FS, filepath.Join(r.cfg.DataDir, restoreName), &before)
	if err != nil {
		return err
	}
	r.memory.Era = topology.Era(before.Era)
	if there && !before.Done {
		r.before = &before
		return nil
	}
	for _, f := range r.found {
		groups, err := multiraft.Holds(r.cfg.FS, f.Path)
		if err == nil && len(groups) > 0 && !r.o.Replace {
			return errs.Newf(errs.Conflict, "restore", f.Path, "this drive has metadata (%d groups): if the server starts with it, it needs no backup. To restore the backup anyway and discard all later changes, add --replace: it sets the metadata aside", len(groups))
		}
	}
	return nil
}

// plan reads the system group of the backup, and finds where its groups go.
func (r *restore) plan(ctx context.Context) error {
	last := r.from.Groups() - 1
	if err := r.from.Rows(ctx, last, r.system.Row); err != nil {
		return err
	}
	if f := topology.Format(r.system.Store.StoreFormat); f > topology.FormatNewest {
		return errs.Newf(errs.NotImplemented, "restore", "",
			"the store has format %d, this version supports up to %d: restore it with the newer version", f, topology.FormatNewest)
	}
	if r.system.Store.Id != r.from.Store() {
		return errs.Newf(errs.Corrupt, "restore", "", "the backup is of store %s by its manifest and of %s by its rows", r.from.Store(), r.system.Store.Id)
	}
	upgrade.ConvertRow(&r.system.Store, r.system.Topology())
	if err := r.checkPeers(ctx); err != nil {
		return err
	}
	here := map[storage.DriveID]bool{}
	for _, f := range r.found {
		here[f.Identity.DriveID] = true
	}
	// Without the file, the operator has to retire such drives again.
	if reg, _ := readRegistry(r.cfg.FS, r.cfg.DataDir); reg != nil {
		for _, d := range reg.Drives {
			if d.Retired && !here[d.ID] {
				r.removed.Drives = append(r.removed.Drives, d.ID)
			}
		}
	}
	var drives []topology.Drive
	for _, d := range r.system.Drives {
		if here[d.ID] && d.State != topology.DriveRemoved { // a start does not use a retired or replaced drive
			d.State = topology.DriveActive
			drives = append(drives, d)
		}
	}
	r.voters = placement.Voters(drives, r.cfg.Voters)
	if len(r.voters) == 0 {
		text := "none of these drives was in the store when it was backed up. Configure a drive of that time as well, even one that was retired since, or use a newer backup. Otherwise, read the objects from the drives ('cairn salvage list DRIVE...')"
		if r.single {
			text = "the backup is from before the store became a cluster, and none of these drives was in it: restore it on the first node of the cluster, which was that store, or take a newer backup"
		}
		return errs.New(errs.InvalidArgument, "restore", "", text)
	}
	for _, f := range r.voterDrives() {
		need := r.from.Bytes()*3/2 + restoreHeadroom
		if u, err := r.cfg.FS.GetDiskUsage(f.Path); err == nil && int64(u.AvailBytes) < need {
			return errs.Newf(errs.DriveFull, "restore", f.Path, "the metadata needs %d MiB on this drive, %d are free: free some space; nothing has changed", need>>20, u.AvailBytes>>20)
		}
		r.out.Copies = append(r.out.Copies, f.Path)
	}
	r.out.Buckets = len(r.system.Buckets)
	return nil
}

// checkPeers makes sure that the other nodes of a cluster do not have the metadata, and finds its remains.
func (r *restore) checkPeers(ctx context.Context) (err error) {
	if r.cfg.Cluster == nil {
		return nil
	}
	t, self := r.system.Topology(), topology.Node{ID: r.cfg.Node, Zone: r.cfg.Cluster.Zone, Addresses: r.cfg.Cluster.Advertise}
	if r.single = len(t.Nodes) == 0; r.single {
		t.Nodes[self.ID], r.later = self, []topology.Node{self}
	}
	if n, ok := t.Nodes[r.cfg.Node]; !ok || n.State == topology.NodeRemoved {
		return errs.Newf(errs.InvalidArgument, "restore", r.cfg.DataDir, "node %s was not in the cluster when it was backed up: restore on another node, or take a newer backup", r.cfg.Node)
	}
	id, err := readNode(r.cfg.FS, r.cfg.DataDir)
	if err != nil || id == nil {
		return err
	}
	for peer, addresses := range id.Peers {
		if _, known := t.Nodes[peer]; !known {
			t.Nodes[peer] = topology.Node{ID: peer, Addresses: addresses, State: topology.NodeActive}
		}
	}
	r.others, err = r.o.Others(ctx, t)
	r.later = append(r.later, r.others.Joined...)
	r.removed.Nodes = slices.DeleteFunc(slices.Clone(r.others.Lost), func(n topology.NodeID) bool {
		_, member := id.Peers[n]
		return member || len(id.Peers) == 0 // a restored data directory may know no peers
	})
	if err == nil && r.single {
		r.authority, err = r.others.Authority()
	}
	return err
}

// voterDrives are the drives that get a copy of the metadata.
func (r *restore) voterDrives() (out []SlotState) {
	for _, id := range r.voters {
		for _, f := range r.found {
			if f.Identity.DriveID == id {
				out = append(out, f)
			}
		}
	}
	return out
}

// build creates the new stores next to the old ones.
func (r *restore) build(ctx context.Context) error {
	r.clear()
	host, err := multiraft.New(r.o.Raft)
	if err != nil {
		return err
	}
	for _, f := range r.voterDrives() {
		dir := filepath.Join(f.Path, restoreDir)
		err := vfsx.MakeDir(r.cfg.FS, dir)
		var fsys vfsx.FS
		if err == nil {
			fsys, err = vfsx.Hold(r.cfg.FS, f.Path)
		}
		if err == nil {
			err = host.AddDrive(multiraft.Drive{ID: f.Identity.DriveID, FS: fsys, Dir: dir})
		}
		if err != nil {
			return errors.Join(err, host.Close())
		}
	}
	if err = r.load(ctx, host); err == nil {
		err = r.createGroups(host)
	}
	return errors.Join(err, host.Close())
}

// load writes the rows of all groups.
func (r *restore) load(ctx context.Context, host *multiraft.Host) error {
	done, message := int64(0), int64(0)
	nowMS := max(r.cfg.Now().UnixMilli(), r.memory.BornMS) // the clock may be slow
	r.era = max(topology.EraOf(r.system.Store.Version), r.memory.Era) + 1
	has := func(b storage.BucketID) bool { return r.system.Buckets[b] }
	n := r.from.Groups() - 1
	r.ranges = make([]rangestate.Described, n)
	sinceMS := nowMS // all that the backup lacks was written later
	return host.Load(func(set func(key, value []byte) error) error {
		for i := range n {
			if err := r.from.Rows(ctx, i, func(key, value []byte) error {
				if done += int64(len(key) + len(value)); done-message > 1<<20 && r.o.Progress != nil {
					message = done
					r.o.Progress(done)
				}
				if _, err := r.ranges[i].Row(key, value); err != nil {
					return err
				}
				value, ok, err := rangestate.Restored(key, value, r.era, has)
				if err != nil || !ok {
					return err
				}
				return set(key, value)
			}); err != nil {
				return err
			}
			nowMS, sinceMS = max(nowMS, r.ranges[i].Clock.TimeMs), min(sinceMS, r.ranges[i].Clock.TimeMs)
		}
		keep, relink := nowMS+storage.OrphanAge.Milliseconds(), max(1, sinceMS-storage.ChunkCommitMax.Milliseconds())
		if err := r.from.Rows(ctx, n, func(key, value []byte) (err error) {
			if r.single {
				value, err = sysstate.RestoredDrive(key, value, r.cfg.Node, r.cfg.Cluster.Zone)
			}
			if err == nil {
				value, err = r.removed.Row(key, value)
			}
			if err == nil && sysstate.IsStoreRow(key) {
				value, err = r.system.Store.MarshalVT() // plan has converted it
			}
			if err != nil {
				return err
			}
			return sysstate.Restored(key, value, r.era, keep, relink, set)
		}); err != nil {
			return err
		}
		if err := sysstate.RestoredCluster(r.later, r.authority, set); err != nil {
			return err
		}
		if err := sysstate.MarkRestored(&r.system.Store, r.era, set); err != nil {
			return err
		}
		return r.recordGroups(set)
	})
}

// assignReplicas assigns new replicas to every group.
func (r *restore) assignReplicas() error {
	ids := []topology.GroupID{topology.SystemGroup}
	for i := range r.ranges {
		ids = append(ids, topology.GroupID(r.ranges[i].Descriptor.Group))
	}
	for _, id := range ids {
		g := topology.Group{ID: id}
		for _, d := range r.voters {
			var b [8]byte
			if err := r.cfg.random(b[:]); err != nil {
				return err
			}
			g.Replicas = append(g.Replicas, topology.Replica{ID: topology.MakeReplicaID(id, bigEndian64(b[:])), Drive: d, Voter: true})
		}
		r.groups = append(r.groups, g)
	}
	r.out.Ranges = len(r.ranges)
	return nil
}

// recordGroups has the system group know the groups.
func (r *restore) recordGroups(set func(key, value []byte) error) error {
	if err := r.assignReplicas(); err != nil {
		return err
	}
	for i, g := range r.groups {
		row := &metapb.SysGroup{Id: uint64(g.ID)}
		if i > 0 {
			row = r.ranges[i-1].Group()
		}
		row.Replicas = sysstate.ReplicasToRow(g.Replicas)
		for _, id := range r.others.Gone[g.ID] {
			row.Out = append(row.Out, string(id))
		}
		key, value, err := sysstate.RestoredGroup(row)
		if err == nil {
			err = set(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *restore) createGroups(host *multiraft.Host) error {
	for _, g := range r.groups {
		if err := host.Birth(g, func(*pebble.Batch) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// planGeneration chooses the generation that begins. It replaces only the copies of nodes that respond, so other drives
// with metadata wait for an operator if they return.
func (r *restore) planGeneration() error {
	reg, _ := readRegistry(r.cfg.FS, r.cfg.DataDir) // the drives know the same
	found, err := findGenerations(r.cfg, r.from.Store(), r.found, reg)
	if err != nil {
		return err
	}
	if r.o.Replace {
		r.begins.Replaced = r.others.Copies
	}
	r.begins.ID, err = r.cfg.nextGeneration(generation.Latest(found.heard, r.others.Heard))
	return err
}

// clear removes the files that an earlier attempt left next to the old stores.
func (r *restore) clear() {
	for _, f := range r.found {
		_ = r.cfg.FS.RemoveAll(filepath.Join(f.Path, restoreDir)) // otherwise the next attempt removes it, or fails
	}
}

// metadataDirs returns the directories of the metadata plane on a drive.
func metadataDirs() []string {
	return []string{"raftlog", "state", "raftspool", "raftlog.damaged", "state.damaged"}
}

// swap puts the new stores into the places of the old ones. It may be cut off anywhere, and is repeated with new stores
// then.
func (r *restore) swap() error {
	fsys, marker := r.cfg.FS, filepath.Join(r.cfg.DataDir, restoreName)
	if r.before == nil {
		r.before = &restoreMarker{Aside: aside.Name(aside.Restore, r.cfg.Now())}
	}
	r.before.Format, r.before.Era, r.before.Generation = int(topology.FormatOldest), uint64(r.era), r.begins.ID
	if err := writeJSON(fsys, marker, r.before); err != nil {
		return errs.Wrap(errs.DriveFailed, "restore", marker, err)
	}
	for _, f := range r.found {
		err := r.swapDrive(f.Path)
		if err == nil {
			err = r.recordGeneration(f)
		}
		if err != nil {
			return errs.Newf(errs.DriveFailed, "restore", f.Path, "the new metadata cannot be put in its place: repair the drive, and run the same command again (%v)", err)
		}
	}
	for _, name := range []string{registryName, intentName, againName} { // they are about replicas that are gone
		if err := removeFile(fsys, filepath.Join(r.cfg.DataDir, name)); err != nil {
			return errs.Wrap(errs.DriveFailed, "restore", r.cfg.DataDir, err)
		}
	}
	r.before.Done = true
	return errs.Wrap(errs.DriveFailed, "restore", marker, writeJSON(fsys, marker, r.before))
}

// swapDrive sets the stores of a drive aside and puts the new ones in their place. That includes the stores of an
// interrupted attempt: nothing proves that they are not the old ones.
func (r *restore) swapDrive(dir string) error {
	fsys := r.cfg.FS
	if _, err := aside.Move(fsys, dir, r.before.Aside, metadataDirs()...); err != nil {
		return err
	}
	if _, err := fsys.Stat(filepath.Join(dir, r.before.Aside)); err == nil {
		r.out.Aside = r.before.Aside
	}
	fresh := filepath.Join(dir, restoreDir)
	for _, name := range []string{"raftlog", "state"} {
		if err := fsys.Rename(filepath.Join(fresh, name), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(fsys.RemoveAll(fresh), vfsx.SyncDir(fsys, dir))
}

// recordGeneration tells a drive apart from those that were away.
func (r *restore) recordGeneration(f SlotState) error {
	f.Identity.Format = max(f.Identity.Format, int(topology.FormatOldest))
	return errors.Join(writeGeneration(r.cfg.FS, f.Path, generation.Entered(r.begins)), drive.WriteIdentity(r.cfg.FS, f.Path, f.Identity))
}
