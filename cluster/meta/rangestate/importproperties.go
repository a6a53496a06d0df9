package rangestate

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"cairn/proto/metapb"
)

// Indexes of Properties.
const (
	PropertyTags = iota
	PropertyHold
	PropertyRetention
	PropertyCount
)

// Properties has a hash of each property of a version that both stores of an import can change. 0: it is not known.
// The hashes are stored, so they must not change.
type Properties [PropertyCount]uint64

// PropertiesOf returns the hashes of these tags and locks.
func PropertiesOf(a *metapb.Attributes) Properties {
	hash := func(value any) uint64 {
		sum := sha256.Sum256(fmt.Append(nil, value))
		return binary.BigEndian.Uint64(sum[:]) | 2
	}
	p := Properties{1, 1, 1} // most versions have none, which takes one byte each
	var tags []string
	for _, tag := range a.GetTags() {
		tags = append(tags, fmt.Sprintf("%x=%x", tag.GetName(), tag.GetValue()))
	}
	if slices.Sort(tags); len(tags) > 0 {
		p[PropertyTags] = hash(tags)
	}
	if a.GetLegalHold() {
		p[PropertyHold] = 2
	}
	if a.GetLockMode() != "" { // the write-back rounds up to seconds
		p[PropertyRetention] = hash([]any{a.LockMode, (a.LockUntilMs + 999) / 1000})
	}
	return p
}

// Baseline returns the properties of an imported version as both stores last had them. If the stores differ, it shows
// which one has changed.
func Baseline(row *metapb.ObjectRow) (p Properties) {
	copy(p[:], row.GetOrigin().GetBaseline())
	return p
}

// ChangedByClients is ClientChanges with the indexes of Properties.
func ChangedByClients(row *metapb.ObjectRow) [PropertyCount]bool {
	tags, hold, retention := ClientChanges(row)
	return [...]bool{tags != 0, hold != 0, retention != 0}
}

// setBaseline replaces the baseline of the properties whose hash is not 0.
func setBaseline(row *metapb.ObjectRow, hashes []uint64) {
	p := Baseline(row)
	for i, hash := range hashes[:min(len(hashes), len(p))] {
		if hash != 0 {
			p[i] = hash
		}
	}
	row.Origin.Baseline = p[:]
}
