//go:build integration

package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/verify"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

func TestVerifyNamesTheDriveOfAMissingReplica(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const drive = "zone-b/drive-1"
		d := &damaged{T: t, fs: memfs.New()}
		d.must(d.open())
		time.Sleep(time.Minute) // until the drives have copies of the keys
		d.close()
		d.must(d.fs.Rename("/data/"+drive, "/unplugged"))
		d.must(d.open())
		report, err := d.c.Checker.Verify(t.Context(), false, nil)
		d.must(err)
		named := 0
		for _, p := range report.Problems {
			if p.Kind == verify.KindReplica && strings.HasSuffix(p.Drive, drive) && p.Zone == "b" {
				named++
			}
		}
		if groups := len(d.c.Controller.Topology().Groups); named != groups {
			t.Errorf("verify reports %+v, want %d replicas on %s in zone b", report.Problems, groups, drive)
		}
	})
}

// A row that is damaged in all replicas can stop them all.
func TestVerifySaysWhyAllReplicasOfAGroupHaveStopped(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const cause = "stopped by the test"
		d := &damaged{T: t, fs: memfs.New()}
		d.must(d.open())
		time.Sleep(time.Minute)
		d.close()
		d.must(d.fs.Rename("/data/zone-b/drive-1", "/unplugged"))
		d.must(d.open())
		replicas := d.c.Controller.Topology().Groups[topology.FirstRange].Replicas
		for _, r := range replicas {
			d.c.Groups.Distrust(r.ID, errors.New(cause))
		}
		report, err := d.c.Checker.Verify(t.Context(), true, nil)
		d.must(err)
		kept := 0
		for _, p := range report.Problems {
			if strings.Contains(p.Detail, cause) && strings.Contains(p.Detail, "it was not replaced") {
				kept++
			}
		}
		if kept != 2 {
			t.Errorf("a repair reports %v, want it to keep both stopped replicas and name their cause", report.Problems)
		}
		for _, want := range []string{"of its 3 voters", "the replica of group 2 was not checked", "Bring back any missing"} {
			if !strings.Contains(fmt.Sprint(report.Problems), want) {
				t.Errorf("a repair reports %v, want %q", report.Problems, want)
			}
		}
		if len(d.c.Status(t.Context()).Redundancy.Faults) == 0 {
			t.Error("status has no fault, want those of the stopped replicas")
		}
	})
}
