package controller

import (
	"context"
	"log/slog"
	"maps"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/storage"
)

// detectNodeHardware runs once, when the data directory exists: later, nothing may wait for its disk.
func (ld *localDrives) detectNodeHardware() {
	h := cluster.Hardware{Machine: ld.cfg.Machine}
	if h.Machine == "" && ld.cfg.Cluster != nil {
		h.Boot = ld.cfg.Boot
	}
	if ld.cfg.DisksOf != nil {
		h.DataDir = ld.cfg.DisksOf(ld.cfg.DataDir)
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	ld.hardware = h
}

// localHardware returns the hardware of this node, and the disks of its open drives.
func (ld *localDrives) localHardware() (cluster.Hardware, map[storage.DriveID]cluster.Disks) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	open := map[storage.DriveID]cluster.Disks{}
	for _, s := range ld.slots {
		if s.drv != nil {
			open[s.id] = s.disks
		}
	}
	return ld.hardware, open
}

// WithHardware returns a copy of t whose drives also have the hardware that this node knows, but that is not recorded.
// Before format 5, that is its own, and the disks that other nodes report with their space.
func (ld *localDrives) WithHardware(t *cluster.Topology) *cluster.Topology {
	node, open := ld.localHardware()
	next, spaces := *t, ld.view.Spaces()
	next.Drives = maps.Clone(t.Drives)
	for id, d := range next.Drives {
		if d.Hardware != (cluster.Hardware{}) {
			continue
		}
		if d.Node == ld.cfg.Node {
			d.Hardware = node
		}
		if d.Hardware.Disks = open[id]; d.Hardware.Disks == "" && spaces != nil {
			d.Hardware.Disks = cluster.Disks((*spaces)[id].Disk)
		}
		next.Drives[id] = d
	}
	return &next
}

// Domains returns the failure domains of the drives in t. It waits for no disk and no other node.
func (ld *localDrives) Domains(t *cluster.Topology) cluster.Domains {
	return cluster.NewDomains(ld.WithHardware(t).SortedDrives())
}

// recordHardware records the hardware of this node if it has changed. It returns false if that remains to be done.
func (rc *reconciler) recordHardware(ctx context.Context) bool {
	t := rc.view.Topology()
	if t.Format < cluster.Format5 {
		return true
	}
	node, open := rc.drives.localHardware()
	changed := false
	for id, disks := range open {
		want := node
		want.Disks = disks
		d := t.Drives[id]
		changed = changed || d.Node == rc.cfg.Node && d.State != cluster.DriveRemoved && d.Hardware != want
	}
	if changed {
		if _, err := rc.view.propose(ctx, sysstate.HardwareOp(rc.cfg.Node, node, open, !rc.hardwareRecorded)); err != nil {
			if ctx.Err() == nil {
				rc.logOnce("hardware", slog.LevelWarn, "cannot record the machine and the disks of this node yet: "+err.Error())
			}
			return false
		}
		rc.drives.refresh(ctx)
	}
	rc.hardwareRecorded = rc.hardwareRecorded || len(open) > 0
	return true
}
