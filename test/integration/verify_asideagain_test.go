//go:build integration

package integration

import (
	"testing"

	"cairn/storage/drive/aside"
	"cairn/storage/topology"
)

// A copy that the operator has freed must not count as set aside.
func TestAFreedCopyIsSetAsideAgain(t *testing.T) {
	withPair(t, func(s *few) {
		var id topology.ReplicaID
		var dir string
		for _, g := range s.Groups.Status() {
			if g.Group == topology.FirstRange {
				id, dir = g.Replicas[0].ID, s.Controller.DriveDir(s.Controller.Topology().Drives[g.Replicas[0].Drive])
			}
		}
		for round := range 3 {
			if err := s.Groups.SetAside(id); err != nil {
				s.Fatal(err)
			}
			entries, _ := aside.List(s.fs, dir)
			if len(entries) != 1 {
				s.Fatalf("round %d: SetAside has succeeded, but the drive has %d entries, want 1", round, len(entries))
			}
			if err := s.Aside.FreeDir(s.Context(), "", entries[0].Path); err != nil {
				s.Fatal(err)
			}
		}
	})
}
