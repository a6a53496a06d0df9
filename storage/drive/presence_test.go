package drive

import (
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
)

func TestNewInodeFailsOnlyADriveThatWasReplaced(t *testing.T) {
	for _, change := range []string{"renumbered", "copied", "another start"} {
		m := newMem(t)
		d := told(t, small(m))
		identity := d.Identity()
		switch change {
		case "copied":
			testkit.Must(t, vfsx.ReplaceFile(m, testDir+"/"+lockName, nil))
		case "another start":
			identity.Starts++
		}
		testkit.Must(t, WriteIdentity(m, testDir, identity))
		if err, works := put(d, shardID(1, 1, 0), 100), change == "renumbered"; (err == nil) != works {
			t.Errorf("%s: an append returns %v, want it to succeed: %v", change, err, works)
		}
	}
}

func TestDriveThatIsMovedFileByFileAcknowledgesNoMoreWrites(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	testkit.Must(t, WriteIdentity(m, testDir, d.Identity()))
	testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	testkit.Must(t, vfsx.ReplaceFile(m, testDir+"/"+lockName, nil))
	testkit.Must(t, vfsx.ReplaceFile(m, d.extentPath(1), nil))
	if put(d, shardID(1, 2, 0), 100) == nil {
		t.Error("an append to a deleted extent was acknowledged, want the drive to fail")
	}
}
