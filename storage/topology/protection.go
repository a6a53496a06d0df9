package topology

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"cairn/storage"
)

// LevelMode is the kind of a protection level.
type LevelMode string

// Modes of protection levels. They are stored, and they are the words of 'cairn protect'.
const (
	LevelUnset     LevelMode = ""                // the rules of the formats before 4: zones and drives, but no nodes
	LevelAuto      LevelMode = "auto"            // zones if there are several, otherwise nodes, otherwise drives
	LevelNone      LevelMode = "none"            // one copy
	LevelDrives    LevelMode = "drives"          // any Level.Drives drives
	LevelNode      LevelMode = "node"            // any one node
	LevelZone      LevelMode = "zone"            // any one zone
	LevelRedundant LevelMode = "redundant-disks" // any one node, but one copy on a single machine
)

// LevelDrivesMax is the largest Level.Drives. Half of the eight shards of a stripe in one zone are then parity.
const LevelDrivesMax = 4

// Level is the failures that stored shards are meant to survive. For LevelAuto, its fields record what the drives have
// allowed: see plan.AdaptToDrives.
type Level struct {
	Mode LevelMode
	// Drives is the number of drives that may fail in any combination, for LevelDrives and LevelAuto.
	Drives int
	// ExtraDrive is set if one more drive may fail together with a node or zone.
	ExtraDrive bool
	// Nodes is set if LevelAuto or LevelRedundant spreads shards over the nodes of a single zone.
	Nodes bool
}

// ParseLevel parses the result of Level.String, in any case.
func ParseLevel(text string) (Level, error) {
	word := strings.ToLower(strings.TrimSpace(text))
	switch mode, extra := strings.CutSuffix(word, "+drive"); LevelMode(mode) {
	case LevelNode, LevelZone:
		return Level{Mode: LevelMode(mode), ExtraDrive: extra}, nil
	case LevelAuto, LevelNone, LevelRedundant:
		if !extra {
			return Level{Mode: LevelMode(mode)}, nil
		}
	}
	if count, ok := strings.CutPrefix(word, "drives="); ok {
		if n, err := strconv.Atoi(count); err == nil && n >= 1 && n <= LevelDrivesMax {
			return Level{Mode: LevelDrives, Drives: n}, nil
		}
	}
	return Level{}, fmt.Errorf("%.40q is not a protection level: use auto, none, redundant-disks, drives=1 to drives=%d, node, node+drive, zone or zone+drive", text, LevelDrivesMax)
}

// String returns the level as 'cairn protect' accepts it, or "" for LevelUnset.
func (l Level) String() string {
	switch {
	case l.Mode == LevelDrives:
		return fmt.Sprintf("drives=%d", l.Drives)
	case l.ExtraDrive && l.Mode != LevelAuto:
		return string(l.Mode) + "+drive"
	}
	return string(l.Mode)
}

// Protection is the levels and media that a store has recorded. The zero value is that of a store from before format
// 4, until an operator chooses a level.
type Protection struct {
	Store Level
	// Classes contains the exceptions. Classes that share their placement groups share a key: see placement.SameTarget.
	Classes map[storage.StorageClass]Level
	// Media contains SSDLabel or HDDLabel for the classes that are assigned to a medium, with the keys of Classes.
	Media map[storage.StorageClass]Label
	// Displaced contains the keys of Media that had to leave their medium, and have not returned: see plan.AdaptToMedia.
	Displaced map[storage.StorageClass]bool
	Layout    Layout
	// ClassDrives is the number of drives whose loss the colder classes survive unless an operator has chosen their level:
	// see plan.ClassDrives. With 0, they have the rules of the formats before 5: one drive, and no wide schemes.
	ClassDrives int
}

// Of returns the level for a key of Classes.
func (p Protection) Of(class storage.StorageClass) Level {
	if l, ok := p.Classes[class]; ok {
		return l
	}
	return p.Store
}

// With returns a copy in which a class, or the store if class is "", has another level. LevelAuto removes the exception
// for a class.
func (p Protection) With(class storage.StorageClass, l Level) Protection {
	next := p
	next.Classes = map[storage.StorageClass]Level{}
	maps.Copy(next.Classes, p.Classes)
	switch {
	case class == "":
		next.Store = l
	case l.Mode == LevelAuto:
		delete(next.Classes, class)
	default:
		next.Classes[class] = l
	}
	return next
}

// WithMedium returns a copy in which a class is assigned to a medium, or to none if that is "".
func (p Protection) WithMedium(class storage.StorageClass, medium Label) Protection {
	media := map[storage.StorageClass]Label{}
	maps.Copy(media, p.Media)
	if media[class] = medium; medium == "" {
		delete(media, class)
	}
	p.Media = media
	return p.WithDisplaced(class, false)
}

// WithDisplaced returns a copy in which a class uses all drives in spite of its medium, or no longer does.
func (p Protection) WithDisplaced(class storage.StorageClass, displaced bool) Protection {
	all := map[storage.StorageClass]bool{}
	maps.Copy(all, p.Displaced)
	if all[class] = true; !displaced {
		delete(all, class)
	}
	p.Displaced = all
	return p
}

// MediumOf returns the medium that a key of Media should use now, or "" for all drives.
func (p Protection) MediumOf(class storage.StorageClass) Label {
	if p.Displaced[class] {
		return ""
	}
	return p.Media[class]
}

// Pool returns the same value for the labels of drives between which shards may move. SSDs and hard disks share their
// placement groups until a class is assigned to a medium.
func (p Protection) Pool(l Label) Label {
	if len(p.Media) == 0 && (l == SSDLabel || l == HDDLabel) {
		return ""
	}
	return l
}

// Equal reports whether both have the same levels, media and layout.
func (p Protection) Equal(o Protection) bool {
	return p.Store == o.Store && p.ClassDrives == o.ClassDrives && maps.Equal(p.Classes, o.Classes) &&
		maps.Equal(p.Media, o.Media) && maps.Equal(p.Displaced, o.Displaced) && p.Layout.Equal(o.Layout)
}
