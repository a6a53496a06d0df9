package model

import (
	"bytes"
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/drive/salvage"
	"cairn/test/testkit/harness"
)

// salvageDrives reads copies of the drives without their metadata. Every listed version with data on the drives must come
// back whole, and no piece of one may count as an object.
func salvageDrives(c *call) error {
	s := c.site
	if s.layout.cluster || s.world.everDisturbed || !s.calm() {
		return errSkip // a crash can come between a completion and its part list
	}
	time.Sleep(10 * time.Second) // the drives get new keys
	found, err := s.machines[0].salvage()
	if err != nil {
		return err
	}
	listed, err := s.auditBucket(c.Bucket)
	if err != nil {
		return err
	}
	for _, v := range filter(listed.sorted(c.ref), func(v *version) bool { return !v.marker && !v.kms && v.size > storage.InlineBytesMax }) {
		want := content(v.size)
		whole := filter(found, func(o harness.Salvaged) bool { return string(o.Owner.Key) == v.key && o.Whole() })
		if !slices.ContainsFunc(whole, func(o harness.Salvaged) bool { return bytes.Equal(o.Body, want) }) {
			c.refute(FalseSalvage, "salvage does not return %v of %s whole", v, s.name)
		}
		if slices.ContainsFunc(whole, func(o harness.Salvaged) bool { return len(o.Body) < v.size && bytes.Contains(want, o.Body) }) {
			c.refute(FalseSalvage, "salvage takes a fragment of %v of %s for an object", v, s.name)
		}
		s.world.count(FalseSalvage)
	}
	return nil
}

func (m *machine) salvage() ([]harness.Salvaged, error) {
	system := m.system.mem.KillClone()
	mounts := &mountTable{FS: system, system: volume{system, m.system.device}, points: map[string]volume{}}
	var dirs []string
	for _, d := range m.drives {
		mounts.mount(d.mountPoint, volume{d.mem.KillClone(), d.device})
		dirs = append(dirs, d.mountPoint)
	}
	return harness.Salvage(context.Background(), mounts, m.dataDir(), dirs, salvage.Filter{})
}
