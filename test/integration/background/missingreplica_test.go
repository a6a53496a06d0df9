package background

import (
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/verify"
	"cairn/storage/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func TestVerifyNamesTheDriveOfAMissingReplica(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const drive = "zone-b/drive-1"
		d := &damaged{T: t, fs: vfsx.NewMem()}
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
