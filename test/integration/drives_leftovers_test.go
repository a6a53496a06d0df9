//go:build integration

package integration

import (
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// Release 0.6.0 has no ballast, and lets a compaction take the last byte.
func TestDriveOpensAfterACompactionHasFilledIt(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 1)
		s.mustOpen()
		s.put("tiny", 100)
		s.close()
		testkit.Must(t, vfsx.ReplaceFile(s.fs, driveDir(1)+"/state/000999.sst", testkit.Content(1, 20<<20)))
		s.fs.SetCapacity(s.fs.Used())
		s.mustOpen()
		defer s.close()
		s.wantAll()
		s.del("tiny")
	})
}
