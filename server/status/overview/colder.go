package overview

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// AddLoad adds what follows from the sizes of the placement groups.
func (e *Evidence) AddLoad(t *topology.Topology, load placement.Load) {
	e.Occupied, e.Shortfall = OccupiedClasses(t, load), plan.ShortfallOf(t, load)
}

// shortfallText returns the cause of a shortfall and its remedies, or "" if there is none.
func shortfallText(t *topology.Topology, s plan.Shortfall) string {
	switch {
	case len(s.Classes) == 0:
		return ""
	case s.Limiting != "":
		return fmt.Sprintf("Too few drives have the label %s to protect %s like STANDARD. Add such drives, or run 'cairn media %[2]s=any'", t.Protection.Media[s.Limiting], s.Limiting)
	}
	text := fmt.Sprintf("With the protection of STANDARD, their drives would be %d%% full. cairn rewrites the data when these drives have %s more free space: delete objects, or add drives",
		s.FillPercent, status.Bytes(s.MissingBytes))
	if s.FillPercent <= 100*fillMax {
		text += ". To start now, run 'cairn protect auto'"
	}
	return text
}

// coldProblem returns why new archives cannot stay on the cold drives, or "" if they can or are not meant to.
func coldProblem(p topology.Protection, homes []topology.Drive, spaces placement.Spaces) string {
	isCold := func(d topology.Drive) bool { return d.Label == topology.ColdLabel && !p.Layout.Waits(d.ID) }
	whole, err := placement.PlanFor(p, storage.Glacier, homes, false)
	if err != nil || !slices.ContainsFunc(whole.OnMedium(homes), isCold) {
		return ""
	}
	suffice := func(drives []topology.Drive) bool {
		own, err := placement.PlanFor(p, storage.Glacier, drives, false)
		return err == nil && own.AsSafeAs(whole)
	}
	cold := slices.DeleteFunc(slices.Clone(homes), func(d topology.Drive) bool { return !isCold(d) })
	switch {
	case !suffice(cold):
		return "The cold drives are too few, or in too few machines or zones, to protect archives, so these also use other drives. Add cold drives, or change the label to hdd"
	case !suffice(slices.DeleteFunc(cold, func(d topology.Drive) bool { return spaces[d.ID].NearlyFull() })):
		return "The cold drives are full, so new archives use other drives if those can protect them. Add cold drives, or delete archived objects"
	}
	return ""
}

// classSpace returns the space that large objects take in each class, when the drives that it prefers are full.
func (h *hardware) classSpace() (all []status.ClassSpace) {
	p := h.topology.Protection
	for _, class := range levelKeys() {
		layout, err := placement.PlanFor(p, class, h.homes, false)
		if err != nil {
			continue
		}
		var raw, usable float64
		var schemes []string
		for _, l := range placement.Capacity(p, class, layout.Preferred(h.homes), h.available) {
			if bytes := float64(l.Bytes); bytes > usable/1000 { // less is an effect of rounding
				raw, usable, schemes = raw+bytes*float64(l.Scheme.Shards())/float64(l.Scheme.K), usable+bytes, append(schemes, l.Scheme.String())
			}
		}
		c := status.ClassSpace{Scheme: strings.Join(schemes, ", "), Overhead: raw / max(1, usable)}
		for _, name := range Classes() {
			if placement.SameTarget(name) == class {
				c.Classes = append(c.Classes, string(name))
			}
		}
		all = append(all, c)
	}
	return all
}
