package escrow

import (
	"slices"
	"testing"

	"cairn/storage/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestStandInLosesItsSecretsButNoOnlyCopy(t *testing.T) {
	const dir = "/drive/stand-in/"
	fs := memfs.New()
	testkit.Must(t, vfsx.MakeDir(fs, dir+"audit"))
	testkit.Must(t, vfsx.MakeDir(fs, "/data"))
	for _, path := range []string{
		dir + "credentials.json", dir + "identities.key", dir + "events.key", dir + "audit.log", dir + "audit/1", "/data/identities.key",
	} {
		testkit.Must(t, vfsx.ReplaceFile(fs, path, []byte("content")))
	}
	kept := ClearStandIn(fs, "/drive", "/data", "audit.log")
	left, err := fs.List(dir)
	testkit.Must(t, err)
	slices.Sort(left)
	if want := []string{"audit", "audit.log", "events.key"}; !slices.Equal(left, want) || len(kept) != len(want) {
		t.Errorf("%v are left, and %v are reported, want %v", left, kept, want)
	}
}
