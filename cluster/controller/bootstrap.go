package controller

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// What state machines may leave out, these have.
var (
	_, _ multiraft.Grower = (*sysstate.Machine)(nil), (*rangestate.Machine)(nil)
	_, _ multiraft.Timed  = (*sysstate.Machine)(nil), (*rangestate.Machine)(nil)
)

// NewStateMachine makes the state machine of a group, for multiraft.Config.
func NewStateMachine(g topology.GroupID) multiraft.StateMachine {
	if g == topology.SystemGroup {
		return sysstate.New()
	}
	return rangestate.New(g)
}

func (c *Controller) intentPath() string { return filepath.Join(c.cfg.DataDir, intentName) }

// formatFirstDrives generates the IDs of a new store, or uses the IDs generated before a crash, and formats the drives.
// It has three atomic steps: write the intent, format the drives, and record that all drives are formatted. Groups are
// created only afterwards, so a drive that is found empty later has lost data.
func (c *Controller) formatFirstDrives(state *StartupState) error {
	in := state.intent
	if in == nil {
		var err error
		if in, err = c.newIntent(); err != nil {
			return err
		}
		if err := writeJSON(c.cfg.FS, c.intentPath(), in); err != nil {
			return errs.Wrap(errs.DriveFailed, "start", c.intentPath(), err)
		}
		state.intent, state.StoreID = in, in.StoreID
	}
	for i, s := range c.localDrives.slots {
		f := &state.Slots[i]
		d, err := in.drive(s.name)
		if err != nil {
			return err
		}
		if f.State == drive.Formatted {
			continue
		}
		f.Identity = drive.Identity{Format: in.Format, StoreID: in.StoreID, DriveID: d, Node: string(c.cfg.Node), Zone: string(s.Zone), Path: s.name}
		if err := c.localDrives.prepareDir(s.Slot); err != nil {
			return err
		}
		if err := drive.Format(c.cfg.FS, s.Path, f.Identity); err != nil {
			return errs.Wrap(errs.KindOf(err), "start", s.Path, err)
		}
		f.State = drive.Formatted
	}
	if in.Formatted {
		return nil
	}
	in.Formatted = true
	return errs.Wrap(errs.DriveFailed, "start", c.intentPath(), writeJSON(c.cfg.FS, c.intentPath(), in))
}

// drive returns the ID that was generated for a slot.
func (in *bootstrapIntent) drive(name string) (storage.DriveID, error) {
	for _, d := range in.Drives {
		if d.Path == name {
			return storage.ParseDriveID(d.ID)
		}
	}
	return storage.DriveID{}, errs.Newf(errs.Corrupt, "start", intentName, "no drive for slot %s", name)
}

// newIntent generates all IDs of a new store.
func (c *Controller) newIntent() (*bootstrapIntent, error) {
	if err := c.localDrives.checkFirstLabels(); err != nil {
		return nil, err
	}
	store, err := c.newID()
	if err != nil {
		return nil, err
	}
	in := &bootstrapIntent{Format: int(c.cfg.Format), StoreID: hex16(store), Node: c.cfg.Node, CreatedMS: c.cfg.Now().UnixMilli()}
	in.StoreID = cmp.Or(c.cfg.StoreID, in.StoreID)
	if cl := c.cfg.Cluster; cl != nil && cl.StoreID != "" {
		in.StoreID = cl.StoreID
	}
	var drives []topology.Drive
	for _, s := range c.localDrives.slots {
		id, err := c.newID()
		if err != nil {
			return nil, err
		}
		// This comes before the first byte of a store is written, and only a directory that exists reveals its disks.
		if err := c.localDrives.prepareDir(s.Slot); err != nil {
			return nil, err
		}
		c.localDrives.detectMedium(s)
		drives = append(drives, c.localDrives.newDrive(s, id))
		in.Drives = append(in.Drives, intentDrive{ID: hex16(id), Path: s.name, Zone: s.Zone, Label: s.Label, Disks: s.disks})
	}
	layout := in.layout(drives)
	in.AutoDrives = placement.AutoLevel(layout, drives, c.firstSizes(drives)).Drives
	t := &topology.Topology{Format: c.cfg.Format, Protection: in.protection(), Drives: map[storage.DriveID]topology.Drive{}}
	for _, d := range drives {
		t.Drives[d.ID] = d
	}
	t.Protection.Layout = layout
	in.ClassDrives = plan.ClassDrives(t, t.Protection)
	voters := plan.ChooseVoters(placement.VoterDrives(layout, drives), c.cfg.Voters, true)
	for _, g := range []topology.GroupID{topology.SystemGroup, topology.FirstRange} {
		for _, d := range voters {
			id, err := c.newReplicaID(g)
			if err != nil {
				return nil, err
			}
			in.Replicas = append(in.Replicas, intentReplica{Group: g, ID: id, Drive: d.String()})
		}
	}
	return in, nil
}

// layout returns which of a new store's drives, in the order of the intent, share disks.
func (in *bootstrapIntent) layout(drives []topology.Drive) topology.Layout {
	t := topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
	for i, d := range drives {
		d.Hardware.Disks = in.Drives[i].Disks
		t.Drives[d.ID] = d
	}
	return placement.WithSharing(topology.Layout{}, t.SortedDrives())
}

// firstSizes returns the sizes of a new store's drives, which are in the order of the slots. If a file system does not
// report its size, all drives count as equal.
func (c *Controller) firstSizes(drives []topology.Drive) map[storage.DriveID]int64 {
	sizes, equal := map[storage.DriveID]int64{}, map[storage.DriveID]int64{}
	for i, d := range drives {
		equal[d.ID] = 1 << 40
		if usage, err := c.cfg.FS.GetDiskUsage(c.localDrives.slots[i].Path); err == nil && usage.TotalBytes > 0 {
			sizes[d.ID] = int64(usage.TotalBytes)
		}
	}
	if len(sizes) < len(equal) {
		return equal
	}
	return sizes
}

// createFirstGroups creates the first groups on the drives, which are open. It may
// run again after a crash: replicas that exist stay as they are, the others have never acted.
func (c *Controller) createFirstGroups(in *bootstrapIntent) error {
	op, groups, err := c.initStoreOp(in)
	if err != nil {
		return err
	}
	for _, g := range groups {
		err := c.cfg.Groups.Birth(g, func(b *pebble.Batch) error {
			if g.ID == topology.SystemGroup {
				return sysstate.Birth(b, op, in.CreatedMS)
			}
			return rangestate.Birth(b, &metapb.RangeDescriptor{Format: 1, Group: uint64(g.ID)})
		})
		if err != nil {
			return errs.Wrap(errs.KindOf(err), "start", "first groups", err)
		}
	}
	return nil
}

// initStoreOp is the first content of the system group. The same intent gives the same op.
func (c *Controller) initStoreOp(in *bootstrapIntent) (*metapb.InitStoreOp, []topology.Group, error) {
	protection := in.protection()
	op := &metapb.InitStoreOp{StoreId: in.StoreID, StoreFormat: uint32(in.Format)}
	if cl := c.cfg.Cluster; cl != nil {
		// No more than the intent knows: a birth that is repeated must write the same.
		op.Nodes = []*metapb.SysNode{{Id: string(c.cfg.Node), Zone: string(cl.Zone)}}
	}
	var drives []topology.Drive
	for _, d := range in.Drives {
		id, err := storage.ParseDriveID(d.ID)
		if err != nil {
			return nil, nil, err
		}
		drives = append(drives, topology.Drive{ID: id, Node: c.cfg.Node, Zone: d.Zone, Path: d.Path, State: topology.DriveActive, Label: d.Label})
	}
	protection.Layout = in.layout(drives)
	op.Protection = sysstate.ProtectionToRows(protection)
	for i := range drives {
		op.Drives = append(op.Drives, sysstate.DriveToRow(&drives[i], 0))
	}
	var groups []topology.Group
	for _, g := range []topology.GroupID{topology.SystemGroup, topology.FirstRange} {
		group := topology.Group{ID: g}
		for _, r := range in.Replicas {
			if r.Group != g {
				continue
			}
			id, err := storage.ParseDriveID(r.Drive)
			if err != nil {
				return nil, nil, err
			}
			group.Replicas = append(group.Replicas, topology.Replica{ID: r.ID, Drive: id, Voter: true})
		}
		groups = append(groups, group)
		op.Groups = append(op.Groups, sysstate.GroupToRow(&group))
	}
	pgs, err := c.placer.planPGs(protection, drives)
	op.Pgs = pgs
	return op, groups, err
}

func bigEndian64(b []byte) uint64 { return binary.BigEndian.Uint64(b) }

func hex16(b [16]byte) string { return hex.EncodeToString(b[:]) }
