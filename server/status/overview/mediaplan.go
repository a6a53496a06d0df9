package overview

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Assignment contains the new medium of some keys of topology.Protection.Media. "" stands for all drives.
type Assignment map[storage.StorageClass]topology.Label

// ParseAssignment parses a list such as "hdd,STANDARD=ssd". A medium without a class applies to all classes that the
// list does not name. Errors: InvalidArgument.
func ParseAssignment(text string) (Assignment, error) {
	bad := func(format string, args ...any) (Assignment, error) {
		return nil, errs.Newf(errs.InvalidArgument, "media", "", format, args...)
	}
	a := Assignment{}
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		name, value, named := strings.Cut(word, "=")
		if !named {
			name, value = "", word
		}
		class, medium := storage.StorageClass(strings.ToUpper(name)), topology.Label(strings.ToLower(value))
		_, exists := placement.TargetOf(class)
		switch _, twice := a[class]; {
		case named && !exists:
			return bad("%.40q is not a storage class: use STANDARD, STANDARD_IA, ONEZONE_IA or GLACIER", name)
		case placement.SameTarget(class) != class:
			return bad("%s has no medium of its own, but shares that of %s: assign that class instead", class, placement.SameTarget(class))
		case medium != topology.SSDLabel && medium != topology.HDDLabel && medium != status.AnyMedium:
			return bad("%.40q is not a medium: use ssd, hdd or any, as in STANDARD=ssd", value)
		case twice:
			return bad("%.40q assigns a second medium to the same classes: specify only one", word)
		case medium == status.AnyMedium:
			medium = ""
		}
		a[class] = medium
	}
	if others, ok := a[""]; ok {
		delete(a, "")
		for _, class := range levelKeys() {
			if _, named := a[class]; !named {
				a[class] = others
			}
		}
	}
	return a, nil
}

func (a Assignment) applyTo(p topology.Protection) topology.Protection {
	for class, medium := range a {
		p = p.WithMedium(class, medium)
	}
	return p
}

// PlanMedia returns the consequences of an assignment, and the setting that would have to be recorded.
func PlanMedia(t *topology.Topology, s *status.Status, load placement.Load, a Assignment) (out status.MediaPlan, next topology.Protection) {
	if next = a.applyTo(t.Protection); s.Media != nil {
		out.Before = *s.Media
	}
	h, err := hardwareOf(t, s, load.Spaces)
	switch {
	case next.Equal(t.Protection):
		return out, next
	case err != nil:
		// A class can always be released from its medium, because that is the remedy when those drives are down.
		if len(a.applyTo(topology.Protection{}).Media) > 0 {
			out.Refused = err.Error()
		} else if h, err = hardwareOf(t, s, withGuessedSizes(t, load.Spaces)); err == nil {
			out.Lowered = h.loweredBy(next)
		}
		return out, next
	}
	if out.Refused = h.displacement(next); out.Refused != "" {
		return out, next
	}
	out.After, out.RewriteBytes = classMedia(next, h.homes, h.available), h.rewriteBytes(next, load)
	out.Lowered = h.loweredBy(next)
	if why := h.overflow(h, next, load); why != "" {
		out.Refused = why + ": add drives of that medium, or first move objects to another class"
	}
	return out, next
}

// PlanReturn returns the percentage of the usable space that the data takes once these bytes of each class have come home from
// buckets elsewhere, and why that is not possible, or "".
func PlanReturn(
	t *topology.Topology, s *status.Status, load placement.Load, next topology.Protection, returning map[storage.StorageClass]int64,
) (fillPercent int, refused string) {
	h, err := hardwareOf(t, s, load.Spaces)
	if err != nil {
		return 0, err.Error()
	}
	data, total := map[storage.StorageClass]placement.Stored{}, int64(0)
	for _, class := range levelKeys() {
		all, small := h.stored(class, load)
		data[class] = placement.Stored{Bytes: all, Small: small}
	}
	for class, bytes := range returning {
		sum := data[placement.SameTarget(class)]
		sum.Bytes, total = sum.Bytes+bytes, total+bytes
		for _, u := range s.Usage.Classes { // only the average size of the objects is known
			if u.Class == string(class) && u.Bytes < (u.Objects+u.Versions)*placement.CopiedBelow(class) {
				sum.Small += bytes
			}
		}
		data[placement.SameTarget(class)] = sum
	}
	fill := placement.FillOf(next, h.homes, h.available, data).Max()
	if fillPercent = int(math.Ceil(100 * min(fill, math.MaxInt16))); fill > fillMax && total > 0 {
		refused = fmt.Sprintf("with the %s that would come home, the data would take %d%% of the usable space, and the limit is %.0f%%: "+
			"add drives, or delete objects", status.Bytes(total), fillPercent, 100*fillMax)
	}
	return fillPercent, refused
}

// loweredBy returns the classes that survive fewer failures with other levels or media.
func (h *hardware) loweredBy(next topology.Protection) []string {
	return classesSharingGroups(slices.DeleteFunc(levelKeys(), func(class storage.StorageClass) bool {
		was := h.shardsSurvive(h.topology.Protection, class)
		return was.And(h.shardsSurvive(next, class)) == was &&
			!lostTolerance(h.outcome(h.topology.Protection, class).Protection.Tolerance, h.outcome(next, class).Protection.Tolerance)
	})...)
}

// withGuessedSizes returns a copy in which a drive of unknown size is like the largest one with its label.
func withGuessedSizes(t *topology.Topology, spaces placement.Spaces) placement.Spaces {
	largest, all := map[topology.Label]placement.Space{}, placement.Spaces{}
	for id, d := range t.Drives {
		if s := spaces[id]; s.Total > largest[d.Label].Total {
			largest[d.Label] = placement.Space{Total: s.Total, Free: s.Total}
		}
	}
	for id, d := range t.Drives {
		if all[id] = spaces[id]; all[id].Total == 0 {
			all[id] = cmp.Or(largest[d.Label], placement.Space{Total: 1 << 40, Free: 1 << 40})
		}
	}
	return all
}

// displacement returns why a class could not be on its medium with a new setting, or "". It ignores classes that have
// that problem already.
func (h *hardware) displacement(next topology.Protection) string {
	now := h.topology.Protection
	for _, class := range levelKeys() {
		before, _ := placement.PlanFor(now, class, h.homes, false) // it fails only without drives
		after, _ := placement.PlanFor(next, class, h.homes, false)
		if want := next.Media[class]; after.Medium != want && (now.Media[class] != want || before.Medium == want) {
			return fmt.Sprintf("too few drives have the label %s to give %s its protection level: add or label such drives, assign %[2]s=any, or choose a lower level with 'cairn protect LEVEL --class %[2]s'", want, class)
		}
	}
	return ""
}
