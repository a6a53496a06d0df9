//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/wait"
)

// storeInZones opens a new store with a drive in each of the zones. One more directory is ready for a drive.
func storeInZones(t *testing.T, zones ...string) *store {
	s := newStore(t)
	for i := range len(zones) + 1 {
		if err := s.fs.MkdirAll(fmt.Sprint("/mnt/", i), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s.openInZones(zones...)
	t.Cleanup(func() { s.close() })
	return s
}

func TestNewDriveWithoutZoneGetsOneOnlyIfUnambiguous(t *testing.T) {
	for name, c := range map[string]struct{ first, then, want string }{
		"the only zone":            {"home,home,home", "home,home,home,", "home"},
		"no zone is configured":    {"home,home,home", ",,,", "home"},
		"others use the default":   {",b,c", ",b,c,", "a"},
		"several zones":            {"a,b,c", "a,b,c,", ""},
		"several unnamed recorded": {"a,b,c", ",,,", ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := storeInZones(t, strings.Split(c.first, ",")...)
				add := func(zones, want string) {
					s.close()
					s.openInZones(strings.Split(zones, ",")...)
					wait.NoError(t, time.Minute, func() error {
						st := s.Status(t.Context())
						if !slices.ContainsFunc(st.Drives, func(d status.Drive) bool {
							return d.Path == "/mnt/3" && d.Zone == want && (d.State == "active" || want == "" && strings.Contains(d.Trouble, "add zone=NAME"))
						}) || slices.ContainsFunc(st.Zones, func(z status.Zone) bool { return z.Name == "" }) {
							return fmt.Errorf("want /mnt/3 in zone %q, got %+v and %+v", want, st.Drives, st.Zones)
						}
						return nil
					})
				}
				if add(c.then, c.want); c.want == "" {
					add(c.then+"b", "b")
				}
			})
		})
	}
}

// TestZonePlanWorksDirectlyAfterAChange plans a second change before the controller has created the groups for the
// first.
func TestZonePlanWorksDirectlyAfterAChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := storeInZones(t, strings.Split("aaaaaa", "")...)
		s.put("a", 300_000)
		time.Sleep(10 * time.Second)
		if _, err := s.SetZone(t.Context(), status.ZoneChange{Drive: "/mnt/5", Zone: "b", Lower: true}); err != nil {
			t.Fatal(err)
		}
		p, err := s.SetZone(t.Context(), status.ZoneChange{Drive: "/mnt/4", Zone: "c", Plan: true})
		if err != nil || p.RewriteBytes < 300_000 {
			t.Errorf("the plan must rewrite the object: %+v, %v", p, err)
		}
	})
}
