package history

import (
	"hash/crc32"

	"cairn/proto/metapb"
)

// purgesMax limits the purges of keys and prefixes that a bucket remembers. Older ones count for all its keys.
const purgesMax = 256

// markPurged records the purge of a key or, unless exact is set, of all keys that begin with name.
func markPurged(h *metapb.BucketHistory, name string, exact bool, throughMS int64) {
	if name == "" {
		h.PurgedMs = max(h.PurgedMs, throughMS)
		return
	}
	h.Purges = append(h.Purges, &metapb.HistoryPurge{Length: uint32(len(name)), Checksum: crc32.ChecksumIEEE([]byte(name)), Exact: exact, ThroughMs: throughMS})
	if len(h.Purges) > purgesMax {
		h.PurgedMs, h.Purges = max(h.PurgedMs, h.Purges[0].ThroughMs), h.Purges[1:]
	}
}

// purgedMS returns the time up to which versions of a key or prefix may have been purged, or 0. h may be nil.
func purgedMS(h *metapb.BucketHistory, name string, exact bool) int64 {
	ms := h.GetPurgedMs()
	for _, p := range h.GetPurges() {
		overlaps := !exact // the checksum of a longer name does not show how it begins
		if n := int(p.Length); n <= len(name) {
			overlaps = (!p.Exact || n == len(name)) && crc32.ChecksumIEEE([]byte(name[:n])) == p.Checksum
		}
		if overlaps {
			ms = max(ms, p.ThroughMs)
		}
	}
	return ms
}
