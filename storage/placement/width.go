package placement

import (
	"cairn/storage"
	"cairn/storage/topology"
)

// Maximum numbers of shards in a stripe. A wider stripe uses less space, but each read and rebuild needs more disks.
const (
	widthOneZone        = 8  // for layouts that ignore nodes and zones: 6+2
	widthHot            = 12 // 10+2
	widthArchiveFormat4 = 16
	widthArchive        = 20 // 17+3
)

// wideParityMin is the least number of parity shards in a stripe of more than widthHot shards, because more of its
// drives can fail during a rebuild.
const wideParityMin = 3

// width limits the stripes of a class.
type width struct {
	shards int  // at most
	widest bool // of the schemes that take the same space, use the widest
	colder bool // the class follows topology.Protection.ClassDrives
}

// IsColder reports whether a class saves space with wider stripes than STANDARD. ONEZONE_IA saves it with less safety.
func IsColder(class storage.StorageClass) bool {
	return SameTarget(class) == storage.StandardIA || SameTarget(class) == storage.Glacier
}

func widthOf(p topology.Protection, class storage.StorageClass) width {
	t, _ := TargetOf(class)
	w := width{shards: widthHot, widest: t.Cold, colder: p.ClassDrives > 0 && IsColder(class)}
	if t.Cold && w.colder {
		w.shards = widthArchive
	} else if t.Cold {
		w.shards = widthArchiveFormat4
	}
	return w
}

// parityMin returns the least number of parity shards among n. The other classes get only those that the loss of a
// domain needs: a change would rewrite their data in existing stores without a check of the space.
func (w width) parityMin(l level, n int) int {
	switch {
	case !w.colder:
		return 0
	case n > widthHot:
		return max(l.any, wideParityMin)
	}
	return l.any
}

// widen returns the most economical layout of a class, given that of overDrives. A stripe with one parity shard stays
// narrow. So does one over several nodes or zones, because it may survive their loss while a wider one would not.
func (w width) widen(best shape, l level, p pool) shape {
	first := p.zones[0].drives
	if !w.colder || best.k < 2 || l.any < 2 || len(p.zones) > 1 || first[0].Node != first[len(first)-1].Node {
		return best
	}
	for n := best.n + 1; n <= min(p.total, w.shards); n++ {
		if s := (shape{k: n - w.parityMin(l, n), n: n, most: n, onNode: n}); s.betterThan(best, w.widest) {
			best = s
		}
	}
	return best
}
