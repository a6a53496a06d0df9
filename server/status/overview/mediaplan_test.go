package overview

import (
	"fmt"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

type mediaStore struct {
	t *topology.Topology
	s *status.Status
	l placement.Load
}

// newMediaStore takes one word for each machine, its zone and then its drives.
// SSDs have 1 TiB, hard disks 16.
func newMediaStore(machines, level, media string, ssdFill float64) mediaStore {
	t := &topology.Topology{Format: topology.FormatNewest, Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	w := mediaStore{t, &status.Status{}, placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}}
	for n, m := range strings.Fields(machines) {
		node := fmt.Sprint("n", n)
		w.s.Nodes = append(w.s.Nodes, status.Node{Name: node, Zone: m[:1], State: "active"})
		for _, c := range m[1:] {
			d := topology.Drive{
				ID: storage.DriveID{byte(len(t.Drives) + 1)}, Node: topology.NodeID(node), Zone: topology.Zone(m[:1]),
				Path: fmt.Sprint("d", len(t.Drives)+1), State: topology.DriveActive, Label: "hdd",
			}
			size, used := int64(16<<40), int64(0)
			if c == 's' {
				d.Label, size, used = "ssd", 1<<40, int64(ssdFill*(1<<40))
			}
			t.Drives[d.ID] = d
			w.l.Spaces[d.ID], w.l.Sizes[d.ID] = placement.Space{Total: size, Free: size - used}, map[storage.PGID]int64{1: used}
			w.s.Drives = append(w.s.Drives, status.Drive{ID: d.ID.String(), Node: node, Zone: m[:1], Path: d.Path, Label: string(d.Label), State: "active", BytesTotal: size, BytesFree: size - used, BytesLive: used})
		}
	}
	var err error
	if t.Protection.Store, err = topology.ParseLevel(level); err != nil {
		panic(err)
	}
	if sizes, _ := w.l.Spaces.Sizes(placement.ShardDrives(t)); level == "auto" {
		t.Protection.Store = placement.AutoLevel(topology.Layout{}, placement.ShardDrives(t), sizes)
	}
	a, _ := ParseAssignment(media)
	t.Protection = a.applyTo(t.Protection)
	w.grow()
	w.s.Groups = []status.Group{settledVoters(t, 5)}
	return w
}

func (w mediaStore) grow() {
	for _, small := range []bool{false, true} {
		for _, pg := range placement.BuildPGs(w.plan(small), placement.ShardDrives(w.t), 16) {
			pg.ID, pg.DirtySince, pg.Previous = storage.PGID(len(w.t.PGs)+1), make([]storage.Epoch, len(pg.Drives)), make([]storage.DriveID, len(pg.Drives))
			w.t.PGs[pg.ID] = pg
		}
	}
}

func (w mediaStore) plan(small bool) placement.Plan {
	p, _ := placement.PlanFor(w.t.Protection, storage.Standard, placement.ShardDrives(w.t), small)
	return p
}

func (w mediaStore) edit(n int, f func(*topology.Drive)) {
	d := w.t.Drives[storage.DriveID{byte(n)}]
	f(&d)
	w.t.Drives[d.ID] = d
}

func (w mediaStore) capacity() int64 {
	sizes, _ := w.l.Spaces.Sizes(placement.ShardDrives(w.t))
	return placement.UsableBytes(placement.Capacity(w.t.Protection, storage.Standard, placement.ShardDrives(w.t), sizes))
}

func TestRetirementCannotOverfillAMedium(t *testing.T) {
	for _, c := range [][2]string{{"asssshhhhhh", "drives=2"}, {"asshh bsshh csshh", "zone"}, {"assshh bssshh cssshh", "auto"}} {
		w := newMediaStore(c[0], c[1], "hdd,STANDARD=ssd", 0.7)
		was, data := w.plan(false).Scheme, w.capacity()/10*7
		p := PlanRemoval(w.t, w.s, w.l, 0, []plan.Removal{plan.DriveRemoval(w.t.Drives[storage.DriveID{1}])})
		w.edit(1, func(d *topology.Drive) { d.Leaving = true })
		if len(p.Refused) == 0 && data > w.capacity() {
			t.Errorf("%v: accepted; %v -> %v, %d GiB into %d GiB; %+v", c, was, w.plan(false).Scheme, data>>30, w.capacity()>>30, p)
		}
	}
}

func TestWrongLabelCannotOverfillAMedium(t *testing.T) {
	w := newMediaStore("asssshhhhhh", "drives=2", "hdd,STANDARD=ssd", 0.7)
	w.edit(1, func(d *topology.Drive) { d.Label = "" })
	w.t.Protection, _ = plan.AdaptToMedia(w.t, func() placement.Load { return w.l })
	w.grow()
	if data := w.l.ObjectBytes(w.t); data > w.capacity() {
		t.Errorf("%d GiB into %d GiB as %v; outgrown %v, displaced %v", data>>30, w.capacity()>>30, w.plan(false).Scheme, plan.NeedReencoding(w.t), w.t.Protection.Displaced)
	}
}

func TestLeavingAMediumNeedsConfirmationWithUnknownSizes(t *testing.T) {
	tier.CI(t)
	for _, m := range []string{"ashhh ashhh ashhh", "ashhh bshhh cshhh", "asshhhhhh ass ass", "ashhhhhh as as"} {
		for _, level := range []string{"auto", "drives=1", "drives=2", "redundant-disks"} {
			w := newMediaStore(m, level, "STANDARD=ssd", 0.1)
			a, _ := ParseAssignment("STANDARD=any")
			up, _ := PlanMedia(w.t, w.s, w.l, a)
			delete(w.l.Spaces, storage.DriveID{4})
			if down, _ := PlanMedia(w.t, w.s, w.l, a); len(up.Lowered) > 0 && len(down.Lowered) == 0 && down.Refused == "" {
				t.Errorf("%s %s: lowers %v, but needs no --yes while a size is unknown", m, level, up.Lowered)
			}
		}
	}
}

func TestAutoLevelRespectsTheMedium(t *testing.T) {
	w := newMediaStore("asshhhhhhhhh", "auto", "hdd,STANDARD=ssd", 0)
	w.t.Protection.Store.Drives = 1 // as AdaptToDrives keeps it
	if p, _ := PlanProtect(w.t, w.s, w.l, LevelChange{Level: topology.Level{Mode: topology.LevelAuto}}); p.Refused != "" {
		t.Errorf("got the refusal %q, want the automatic level to be accepted", p.Refused)
	}
}

func TestClassWithoutMediumFitsInWhatIsLeft(t *testing.T) {
	w := newMediaStore("assshhhhhhhhh", "drives=2", "hdd,STANDARD=ssd", 0.7)
	ia, _ := placement.PlanFor(w.t.Protection, "STANDARD_IA", placement.ShardDrives(w.t), false)
	pg := placement.BuildPGs(ia, placement.ShardDrives(w.t), 1)[0]
	pg.ID, pg.DirtySince, pg.Previous = 99, make([]storage.Epoch, len(pg.Drives)), make([]storage.DriveID, len(pg.Drives))
	w.t.PGs[99] = pg
	for _, id := range pg.Drives {
		w.l.Sizes[id], w.l.Spaces[id] = map[storage.PGID]int64{99: 6 << 40}, placement.Space{Total: 16 << 40, Free: 10 << 40}
		w.s.Drives[id[0]-1].BytesLive, w.s.Drives[id[0]-1].BytesFree = 6<<40, 10<<40
	}
	a, _ := ParseAssignment("STANDARD_IA=any")
	if p, _ := PlanMedia(w.t, w.s, w.l, a); p.Refused != "" {
		t.Errorf("rewrites %d bytes: %s", p.RewriteBytes, p.Refused)
	}
}

func TestMediumWithEnoughSpaceCanLoseADrive(t *testing.T) {
	w := newMediaStore("asssshhhhhh", "drives=2", "hdd,STANDARD=ssd", 0.4)
	if p := PlanRemoval(w.t, w.s, w.l, 0, []plan.Removal{plan.DriveRemoval(w.t.Drives[storage.DriveID{1}])}); len(p.Refused) > 0 {
		t.Errorf("got the refusals %v, want the drive to be removable", p.Refused)
	}
	w.edit(1, func(d *topology.Drive) { d.Label = "" })
	if next, ok := plan.AdaptToMedia(w.t, func() placement.Load { return w.l }); !ok || len(next.Displaced) > 0 {
		t.Errorf("want no displaced class, got %v, %v", next.Displaced, ok)
	}
}
