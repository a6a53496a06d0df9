package overview

import (
	"slices"
	"testing"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
)

type discardedFile struct{}

func (discardedFile) Load() ([]byte, error) { return nil, nil }
func (discardedFile) Save([]byte) error     { return nil }

func TestUnavailableMetadataNeitherAddsNorClearsDamage(t *testing.T) {
	f := Findings{File: discardedFile{}}
	unavailable := slices.Repeat([]status.Problem{{Kind: verify.KindMetadata, Unchecked: true}}, findingsMax+1)
	damaged := slices.Concat(unavailable, []status.Problem{{Kind: verify.KindMetadata}})
	for i, c := range []struct {
		found []status.Problem
		want  int
	}{{unavailable, 0}, {damaged, 1}, {unavailable, 1}, {nil, 0}} {
		f.Set(time.Unix(int64(i), 0), c.found)
		var r status.Redundancy
		if addFindings([]*FindingsReport{f.Latest()}, &r); len(r.Faults) != c.want || r.MoreFaults != 0 {
			t.Errorf("check %d: got %d faults and %d more, want %d", i, len(r.Faults), r.MoreFaults, c.want)
		}
	}
}
