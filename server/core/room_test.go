package core

import (
	"testing"

	"cairn/storage/placement"
)

func TestFullDrive(t *testing.T) {
	if fullDrive(placement.Space{Total: 1e9, Free: 5e8}, true) || !fullDrive(placement.Space{}, true) || !fullDrive(placement.Space{Total: 1e9, Free: 5e6}, false) {
		t.Error("what was heard of a drive's space counts, or else its last answer")
	}
	const total, spare = 1 << 40, 512 << 20
	if !fullDrive(placement.Space{Total: total, Free: spare + 1<<20}, false) || fullDrive(placement.Space{Total: total, Free: spare + 64<<20}, false) {
		t.Error("a drive is full as soon as the largest shard does not fit")
	}
}
