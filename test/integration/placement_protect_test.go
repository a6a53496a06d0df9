//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestProtectionIsLoweredAndRaised changes the level of a store with data in both directions.
func TestProtectionIsLoweredAndRaised(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.Core = harness.MustOpen(s, harness.Options{FS: ownDisks{s.fs}, Dir: "/data", Zones: 1, DrivesPerZone: 3, Workers: true})
		s.b = harness.MustMakeBucket(s, s.Core, "bucket")
		t.Cleanup(s.close)
		s.fill()
		protect := func(q status.ProtectRequest) (status.ProtectPlan, error) { return s.Core.Protect(s.Context(), q) }
		wait.Until(t, time.Minute, "the sizes are known", func() bool { p, _ := protect(status.ProtectRequest{}); return p.Before != nil })
		before := s.Controller.Topology().Protection
		for q, want := range map[status.ProtectRequest]errs.Kind{
			{Level: "none"}: errs.Conflict, {Level: "zone", Lower: true}: errs.Conflict,
			{Level: "raid"}: errs.InvalidArgument, {Level: "none", Class: "COLD", Lower: true}: errs.InvalidArgument,
		} {
			if _, err := protect(q); !errs.Is(err, want) {
				t.Errorf("%+v: want %v, got %v", q, want, err)
			}
		}
		if p, err := protect(status.ProtectRequest{Level: "none", Plan: true, Lower: true}); err != nil || p.RewriteBytes == 0 || !before.Equal(s.Controller.Topology().Protection) {
			t.Fatalf("want a plan and no change, got %+v and %v", p, err)
		}

		for _, step := range []struct{ level, scheme, text string }{
			{"redundant-disks", "1+0", "cairn keeps one copy and relies on your RAID."},
			{"auto", "2+1", "Any one drive can fail."},
		} {
			if p, err := protect(status.ProtectRequest{Level: step.level, Lower: true}); err != nil || !p.Changed || p.After.Protection.Text != step.text {
				t.Fatalf("%s: want %q, got %+v and %v", step.level, step.text, p.After, err)
			}
			time.Sleep(10 * time.Second) // for the new groups
			wait.NoError(t, time.Hour, func() error {
				st, top := s.Core.Status(s.Context()), s.Controller.Topology()
				for _, pg := range top.PGs {
					if pg.Class == "STANDARD" && pg.Scheme.M == 0 && st.Protection.Drives > 0 {
						t.Fatalf("status says %q while group %d has no redundancy", st.Protection.Text, pg.ID)
					}
				}
				if len(st.Warnings) > 0 && step.level != "auto" {
					t.Fatalf("want no warning, got %q", st.Warnings)
				}
				if len(plan.NeedReencoding(top)) > 0 || st.Protection.Text != step.text {
					return fmt.Errorf("status says %q", st.Protection.Text)
				}
				return nil
			})
			st, text := s.Core.Status(s.Context()), &strings.Builder{}
			if show.Status(text, &st, time.Now()); len(st.Warnings) > 0 || !strings.Contains(text.String(),
				step.level+"; STANDARD uses "+step.scheme) {
				t.Errorf("want the level %s and no warning, got:\n%s", step.level, text)
			}
			s.wantAll()
		}
	})
}

// ownDisks puts each drive on a file system of its own.
type ownDisks struct{ *memfs.Mem }

func (d ownDisks) StatID(name string) (vfsx.FileID, error) {
	id, err := d.Mem.StatID(name)
	if strings.HasSuffix(name, vfsx.FileKeysName) {
		return id, err // it is compared with the ID of the open file
	}
	if _, drive, ok := strings.Cut(name, "drive-"); ok {
		id.Dev = 100 + uint64(drive[0])
	}
	return id, err
}
