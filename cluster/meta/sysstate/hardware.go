package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// disksBytesMax limits the names of the disks below one directory.
const disksBytesMax = 16 << 10

// setHardware records the machine of a node and the disks of its open drives.
func (t *tx) setHardware(op *metapb.SetHardwareOp) error {
	if t.store.StoreFormat < uint32(topology.Format5) {
		return refuse(errs.Conflict, "disks and machines are not recorded until the upgrade is finalized")
	}
	node, reported := hardwareFromRow(op.GetHardware()), map[string]topology.Disks{}
	tooLong := len(node.Machine) > nameBytesMax || len(node.Boot) > nameBytesMax || len(node.DataDir) > disksBytesMax
	for _, d := range op.GetDrives() {
		reported[string(d.GetDrive())], tooLong = topology.Disks(d.GetDisks()), tooLong || len(d.GetDisks()) > disksBytesMax
	}
	if tooLong {
		return refuse(errs.InvalidArgument, "the name of a machine or disk is too long")
	}
	var drives []*metapb.SysDrive
	var newNames []string
	oldBoot := ""
	err := rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(d *metapb.SysDrive) error {
		if d.State == uint32(topology.DriveRemoved) {
			return nil
		}
		drives = append(drives, d)
		if old := hardwareFromRow(d.Hardware); d.Node == op.GetNode() {
			oldBoot = max(oldBoot, old.Boot)
			if now := reported[string(d.Id)]; now != old.Disks {
				newNames = append(newNames, now.Names()...)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	renamed := topology.DisksOf(newNames...)
	for _, d := range drives {
		old, own := hardwareFromRow(d.Hardware), d.Node == op.GetNode()
		h := old
		switch {
		case own:
			h.Machine, h.Boot, h.DataDir = node.Machine, node.Boot, node.DataDir
		case op.GetStarted() && node.Boot != "" && oldBoot != "" && h.Boot == oldBoot:
			// The nodes of a rebooted machine must not look separate until the last one has started. If the node has moved
			// instead, the others correct their records.
			h.Boot = node.Boot
		}
		beside := h.Machine == node.Machine && h.Boot == node.Boot && h.Machine+h.Boot != ""
		if disks, open := reported[string(d.Id)]; own && open {
			h.Disks = disks
		} else if (own || (beside && d.State == uint32(topology.DriveDown))) && h.Disks.Overlaps(renamed) {
			h.Disks = "" // the kernel gives the name of a missing disk to another one
		}
		if h != old {
			d.Hardware, t.moved = hardwareToRow(h), true
			if err := put(t.b, driveKey(d.Id), d); err != nil {
				return err
			}
		}
	}
	return nil
}

// HardwareOp returns the command that records a node's hardware, and the disks of its open drives. started is set for
// the first report of a process.
func HardwareOp(node topology.NodeID, h topology.Hardware, open map[storage.DriveID]topology.Disks, started bool) *metapb.SysCommand {
	op := &metapb.SetHardwareOp{Node: string(node), Hardware: hardwareToRow(h), Started: started}
	for id, disks := range open {
		op.Drives = append(op.Drives, &metapb.DriveDisks{Drive: id[:], Disks: string(disks)})
	}
	return &metapb.SysCommand{Op: &metapb.SysCommand_SetHardware{SetHardware: op}}
}

func hardwareToRow(h topology.Hardware) *metapb.SysHardware {
	return &metapb.SysHardware{Machine: h.Machine, Boot: h.Boot, Disks: string(h.Disks), DataDir: string(h.DataDir)}
}

func hardwareFromRow(h *metapb.SysHardware) topology.Hardware {
	return topology.Hardware{
		Machine: h.GetMachine(), Boot: h.GetBoot(), Disks: topology.Disks(h.GetDisks()), DataDir: topology.Disks(h.GetDataDir()),
	}
}
