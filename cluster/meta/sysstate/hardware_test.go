package sysstate

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

func (s *sim) report(drive int, boot string, disks topology.Disks, started bool) {
	id := storage.DriveID(did(drive))
	node := s.topology().Drives[id].Node
	s.ok(HardwareOp(node, topology.Hardware{Boot: boot}, map[storage.DriveID]topology.Disks{id: disks}, started).GetSetHardware())
}

func TestNodesOfAMachineStayTogetherAcrossAReboot(t *testing.T) {
	s := newCluster(t)
	together := func() bool {
		dom := topology.NewDomains(s.topology().SortedDrives())
		return dom.Simulated
	}
	s.report(1, "first", "sda", true)
	s.report(2, "first", "sdb", true)
	if s.report(1, "second", "sda", true); !together() {
		t.Error("n2 has not started since the reboot, and should still count as on the machine of n1")
	}
	if s.report(2, "first", "sdb", false); together() {
		t.Error("n2 still runs on the old kernel, so n1 should count as moved")
	}
}

func TestMissingDriveDoesNotShareTheDiskThatGotItsName(t *testing.T) {
	s := newSim(t)
	s.report(1, "", "sda", true)
	s.report(2, "", "sdb", false)
	missing := storage.DriveID(did(1))
	if got := s.topology().Drives[missing].Hardware.Disks; got != "sda" {
		t.Errorf("a drive that is not open is on %q, want sda as before", got)
	}
	s.report(2, "", "sda", true)
	if got := s.topology().Drives[missing].Hardware.Disks; got != "" {
		t.Errorf("the missing drive is on %q, want unknown disks", got)
	}
}

func TestDataThatIsFoundLateNeedsANewConfirmation(t *testing.T) {
	s := newSim(t)
	one, two := storage.DriveID(did(1)), storage.DriveID(did(2))
	want := topology.Protection{Layout: topology.Layout{
		Hosts: map[topology.NodeID]topology.NodeID{"n2": "n1"}, Disks: map[storage.DriveID]storage.DriveID{one: one, two: one},
		SharingHeld: true, Waiting: []storage.DriveID{one}, Confirmed: []storage.DriveID{two}, Era: 1,
	}}
	pg := s.topology().PGs[1]
	if err := s.db.Delete(pgKey(1), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	for i, cmd := range []*metapb.SysCommand{
		{Op: &metapb.SysCommand_SetProtection{SetProtection: &metapb.SetProtectionOp{Protection: ProtectionToRows(want)}}},
		{Op: &metapb.SysCommand_AdoptPgs{AdoptPgs: &metapb.AdoptPGsOp{Pgs: []*metapb.SysPG{PGToRow(&pg)}}}},
	} {
		cmd.Id, cmd.Version = cid(9000+i), uint32(topology.Format5)
		if s.apply(cmd); !s.topology().Protection.Equal(want) {
			t.Errorf("command %d: got %+v, want %+v", i, s.topology().Protection, want)
		}
		want.Layout.Era = 0
	}
}
